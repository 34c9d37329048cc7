import type { DayView } from "../../../api/schema";
import { type State, stateOf } from "../../../parts/states";

/** Each has a mark of its own, because a cell of the calendar has no room for a label. */
const DAY_STATES: Record<string, State> = {
  succeeded: stateOf("succeeded"),
  stale: { look: "waiting", mark: "≠", label: "stale" },
  failed: stateOf("failed"),
  cancelled: stateOf("cancelled"),
  running: stateOf("running"),
  queued: stateOf("queued"),
  skipped: { look: "idle", mark: "»", label: "skipped" },
  missing: { look: "idle", mark: "–", label: "missing" },
};

export const dayStateOf = (name: string): State => DAY_STATES[name] ?? stateOf(name);

/** Returns the states that some days have, each with its number of days. */
export function countStates(days: DayView[]): [state: string, count: number][] {
  const counts = new Map(Object.keys(DAY_STATES).map((state) => [state, 0]));
  for (const { state } of days) counts.set(state, (counts.get(state) ?? 0) + 1);
  return [...counts].filter(([, count]) => count > 0);
}

/** Adds the findings of a check to the present days. A finding ends when its day gets another run. */
export function withFindings(days: DayView[], checked: DayView[] = []): DayView[] {
  const findings = new Map(checked.map((day) => [day.time, day]));
  return days.map((day) => {
    const found = findings.get(day.time);
    const isSame = day.state === "succeeded" && found?.repeats === day.repeats;
    return isSame && ["succeeded", "stale"].includes(found.state) ? { ...found, run: day.run } : day;
  });
}
