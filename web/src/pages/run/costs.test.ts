import { expect, test } from "vitest";
import { formatHours, formatPrice } from "./costs";

test("small amounts get a smaller unit of time", () => {
  const amounts = [1234.5, 1.26, 0.5, 2 / 3600, 1e-9, 0].map((hours) => formatHours(hours, "cpu"));
  expect(amounts).toEqual(["1,235 cpu·h", "1.3 cpu·h", "30 cpu·min", "2 cpu·s", "< 0.01 cpu·s", "0 cpu·s"]);
});

test("a small price does not become zero", () => {
  expect([1234.5, 0.00123, 0].map(formatPrice)).toEqual(["1,234.50", "0.0012", "0.00"]);
});
