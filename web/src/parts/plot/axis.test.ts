import { expect, test } from "vitest";
import { axisOf, formatTicks } from "./axis";

test("ticks are round values inside the range", () => {
  expect(axisOf([0.07, 0.52]).ticks).toEqual([0.1, 0.2, 0.3, 0.4, 0.5]);
  expect(axisOf([1, 3], { isWhole: true, count: 10 }).ticks).toEqual([1, 2, 3]);
  expect(axisOf([0.0005, 20], { isLog: true }).ticks).toEqual([0.001, 0.01, 0.1, 1, 10]);
  expect(formatTicks([0, 0.00001, 0.25, 5000, 25_000])).toEqual(["0", "1e-5", "0.25", "5K", "25K"]);
});

test("a log axis has no place for 0", () => {
  const { place } = axisOf([-1, 0, 1, 100], { isLog: true });
  expect([0, 1, 10].map(place)).toEqual([NaN, 0, 0.5]);
  expect(axisOf([0], { isLog: true }).place(0)).toBeNaN();
});

test("equal and extreme values have a place", () => {
  expect(axisOf([7, 7]).place(7)).toBe(0.5);
  expect(axisOf([]).ticks).toEqual([]);
  const { place, ticks } = axisOf([-Number.MAX_VALUE, Number.MAX_VALUE]);
  expect(place(0)).toBe(0.5);
  expect(ticks).toContain(0);
});
