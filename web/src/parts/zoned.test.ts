import { expect, test } from "vitest";
import { formatZoned, namedTimeOf } from "./zoned";

test.each([
  ["2026-03-01T00:30:00.000+01:00", "1 Mar 2026, 00:30 +01:00"],
  ["2026-12-31T23:00:00.000-09:30", "31 Dec 2026, 23:00 -09:30"],
  ["2026-10-25T02:00:15.000Z", "25 Oct 2026, 02:00:15 UTC"],
])("%s keeps its date and its offset", (time, text) => {
  expect(formatZoned(time)).toBe(text);
});

test("the start of a run is not a named time", () => {
  const time = "2026-03-01T00:30:00.000+01:00";
  expect(namedTimeOf({ time, created_at: time })).toBeUndefined();
  expect(namedTimeOf({ time, created_at: time, scheduled_at: "2026-02-28T23:30:00.000Z" })).toBe(time);
});
