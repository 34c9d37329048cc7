import { expect, test } from "vitest";
import type { IterationView } from "../../api/schema";
import { dimensionOf } from "./dimensions";
import { rank } from "./trials";

const iterations = (
  [
    ["skipped", 1, 0.1],
    ["skipped", 1, null],
    ["succeeded", 9, 0.4],
    ["skipped", 3, 0.5],
    ["succeeded", 9, 0.3],
    ["failed", 9, 0],
  ] as const
).map(
  ([state, checkpoints, score], i) =>
    ({
      iteration: `2-${i}`,
      state,
      training: { checkpoints, score, diverged: score === null, stopped: state === "skipped" },
    }) as IterationView,
);

test("finished trials lead, then those that came furthest", () => {
  expect(rank(iterations, false, true).map(({ number, status, isBest }) => [number, status.label, isBest])).toEqual([
    [4, "succeeded", true],
    [2, "succeeded", false],
    [3, "stopped early", false],
    [0, "stopped early", false],
    [1, "diverged", false],
    [5, "failed", false],
  ]);
  expect(rank(iterations, true, true)[0]!.number).toBe(2);
});

test("a paused trial is not the best one", () => {
  expect(rank(iterations.slice(0, 1), false, false)).toMatchObject([{ status: { label: "paused" }, isBest: false }]);
});

test("the values of a variable choose its axis", () => {
  expect(dimensionOf([0.001, 0.01, 0.03, 0.1, 1]).isLog).toBe(true);
  expect(dimensionOf([0.001, 0.3, 0.5, 0.8, 1]).isLog).toBe(false);
  expect(dimensionOf([256, 16, 64, 16]).ticks.map(({ label }) => label)).toEqual(["16", "64", "256"]);
  expect(["adam", "sgd", null].map(dimensionOf(["sgd", null, "adam"]).place)).toEqual([0, 1, 0.5]);
});
