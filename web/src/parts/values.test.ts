import { expect, test } from "vitest";
import { filesIn, flatten, formatReadable } from "./values";

const plot = { $artifact: { name: "p.png", digest: "sha256:1", bytes: 9 } };

test("values have rounded results, exact settings and names of files", () => {
  const day = { $python: { type: "date", value: "2026-12-01" } };
  expect(formatReadable({ mae: 553.5412345678, rate: 0.00012345, loss: { $float: "nan" }, of: [plot, day, "a"] })).toBe(
    '{"mae": 553.5, "rate": 0.00012345, "loss": NaN, "of": [p.png, 2026-12-01, "a"]}',
  );
});

test("files are found at all levels, and other objects with their key are data", () => {
  expect(filesIn({ a: [{ b: plot }], c: { $artifact: null }, d: { $artifact: { name: 1 } } })).toEqual([
    plot.$artifact,
  ]);
});

test("small objects and outlines become fields", () => {
  const long = { $artifact: { ...plot.$artifact, outline: { values: { rmse: 0.5 } } } };
  const names = flatten({ result: { test: { mae: 1 }, plot, loss: { $float: "nan" }, none: {} }, long });
  expect(names.map(([name]) => name)).toEqual([
    "result.test.mae",
    "result.plot",
    "result.loss",
    "result.none",
    "long",
    "long.rmse",
  ]);
});
