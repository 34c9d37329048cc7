import { expect, test } from "vitest";
import { dateIn, hasEnded, latestPeriod, shift, zoneOf } from "./period";

/** It is already March in Berlin. */
const NOW = Date.parse("2026-02-28T23:45:00Z");
const HOUR = 3_600_000;

const every = (ms: number): string[] => [1, 2, 3].map((n) => new Date(NOW + n * ms).toISOString());

test("dates are those of the zone of the schedule", () => {
  expect(dateIn(zoneOf("30 0 * * * (Europe/Berlin)"), NOW)).toBe("2026-03-01");
  expect(dateIn(zoneOf("every 15m"), NOW)).toBe("2026-02-28");
  expect(dateIn("Unknown/Zone", NOW)).toBe("2026-02-28");
  expect(hasEnded({ from: "2026-02-01", to: "2026-02-28" }, "Europe/Berlin", NOW)).toBe(true);
  expect(hasEnded({ from: "2026-02-01", to: "2026-02-28" }, "UTC", NOW)).toBe(false);
});

test.each([
  [24 * HOUR, "2026-01-01", "2026-03-31"],
  [30 * 24 * HOUR, "2025-04-01", "2026-03-31"],
  [HOUR, "2026-02-22", "2026-03-01"],
  [1000, "2026-02-28T23:41:40.000Z", "2026-02-28T23:48:19.999Z"],
])("a schedule with a gap of %i ms opens on %s to %s", (gap, from, to) => {
  expect(latestPeriod(every(gap), "Europe/Berlin", NOW)).toEqual({ from, to });
});

test.each([
  ["2026-03-01", "2026-03-31", "2026-02-01", "2026-02-28"],
  ["2017-01-01", "2026-12-31", "2007-01-01", "2016-12-31"],
  ["2026-03-01", "2026-03-07", "2026-02-22", "2026-02-28"],
  ["2026-03-01T10:00:00.000Z", "2026-03-01T10:59:59.999Z", "2026-03-01T09:00:00.000Z", "2026-03-01T09:59:59.999Z"],
])("paging from %s to %s leaves no gap", (from, to, earlierFrom, earlierTo) => {
  const earlier = { from: earlierFrom, to: earlierTo };
  expect(shift({ from, to }, -1)).toEqual(earlier);
  expect(shift(earlier, 1)).toEqual({ from, to });
});
