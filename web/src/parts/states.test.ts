import { expect, test } from "vitest";
import { stepState } from "./states";

test("a step `external` waits for data only between two looks", () => {
  const of = (state: string, attempts: number): string => stepState({ program: "external", state, attempts });
  expect([of("ready", 0), of("ready", 3), of("failed", 4)]).toEqual(["ready", "data", "failed"]);
});
