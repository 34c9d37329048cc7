import { expect, test } from "vitest";
import type { DayView } from "../../../api/schema";
import { countStates, withFindings } from "./dayStates";

const day = (time: string, state: DayView["state"], repeats = 0): DayView => ({ time, state, repeats });

test("a day is stale until it is repeated", () => {
  const checked = [day("a", "stale"), day("b", "stale"), day("c", "stale"), day("d", "running")];
  const present = [day("a", "succeeded"), day("b", "running", 1), day("c", "succeeded", 1), day("d", "succeeded")];
  expect(countStates(withFindings(present, checked))).toEqual([
    ["succeeded", 2],
    ["stale", 1],
    ["running", 1],
  ]);
});
