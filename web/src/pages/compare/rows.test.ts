import { expect, test } from "vitest";
import type { RunDetail } from "../../api/schema";
import { differs, rowsOf } from "./rows";

const run = (seconds: number, params: object, outputs: object) =>
  ({
    state: "succeeded",
    started_at: "2026-12-23T06:00:00Z",
    finished_at: new Date(Date.UTC(2026, 11, 23, 6, 0, seconds)).toISOString(),
    params,
    steps: [{ name: "fit", state: "succeeded", outputs }],
  }) as unknown as RunDetail;

const different = (...runs: RunDetail[]) =>
  rowsOf(runs)
    .filter(differs)
    .map(({ section, name }) => `${section} ${name}`);

test("only different values are differences", () => {
  const runs = [run(10, { depth: 2, month: "11" }, { rmse: 1.2 }), run(11, { depth: 4, month: "11" }, { rmse: 1.1 })];
  expect(different(...runs)).toEqual(["Parameters depth", "fit rmse"]);
});

test("missing value differs from others", () => {
  expect(different(run(10, {}, {}), run(10, { depth: 4 }, {}))).toEqual(["Parameters depth"]);
});

test("clearly longer time is a difference", () => {
  expect(different(run(10, {}, {}), run(20, {}, {}))).toEqual(["Run duration"]);
});
