import { expect, test } from "vitest";
import { formatDigits, formatPlural, formatNumber } from "./amounts";

test("numbers have four digits, and large ones all", () => {
  expect([0, 0.81234, 12.3456, 22560, 0.00001234].map(formatNumber)).toEqual([
    "0",
    "0.8123",
    "12.35",
    "22,560",
    "1.23E-5",
  ]);
});

test("rounding keeps the whole part, and never gives a perfect 1", () => {
  expect([12345.678901, 0.99996, 1.00002, 0.1 + 0.2, 1 - 1e-16].map(formatNumber)).toEqual([
    "12,346",
    "0.99996",
    "1.00002",
    "0.3",
    "1",
  ]);
});

test("integers in data keep their digits", () => {
  expect([2026, 1766816443123, 553.5412345678, 1e-5, -1.23456e-7, 6.02214e23, NaN].map(formatDigits)).toEqual([
    "2026",
    "1766816443123",
    "553.5",
    "1e-5",
    "-1.235e-7",
    "6.022e+23",
    "NaN",
  ]);
});

test("one thing has no plural", () => {
  expect([1, 1200].map((count) => formatPlural(count, "iteration"))).toEqual(["1 iteration", "1,200 iterations"]);
});
