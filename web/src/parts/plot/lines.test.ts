import { expect, test } from "vitest";
import { type Spot, nearest, newestStep, pathOf, sortMetrics } from "./lines";

const line = (...ys: number[]) => ys.map((y, i): Spot => [100 * i, y]);

test("a path has a gap at a spot without a position", () => {
  expect(pathOf(line(1, NaN, 2, 3))).toBe("M0.0 1.0h0M200.0 2.0h0L300.0 3.0");
});

test("the nearest line is found between its points too", () => {
  expect(nearest([line(0, 100), line(NaN, 70)], [70, 70])).toEqual({ line: 0, point: 1 });
  expect(nearest([line(5, 5), line(5, 5)], [0, 0])).toEqual({ line: 0, point: 0 });
  expect(nearest([line(NaN)], [0, 0])).toBeUndefined();
});

test("the loss is the first metric", () => {
  expect(sortMetrics(["top10", "val/loss", "top5"])).toEqual(["val/loss", "top5", "top10"]);
});

test("the newest step does not count repeated steps", () => {
  const resumed = { steps: [1, 2, 3], values: [9, 7, 7], logged: 5 };
  expect(newestStep({ ...resumed, last: 7 })).toBe(3);
  expect(newestStep({ ...resumed, last: 9 })).toBe(1);
  expect(newestStep({ ...resumed, last: null })).toBeUndefined();
});
