import type { EventView } from "../../api/schema";
import { parseTask } from "../../parts/ids";

/** The step that has taken the place of an attempt. */
export interface Displacement {
  run: string;
  step: string;
  iteration?: string;
  /** The attempt that had to stop, and when. */
  attempt: number;
  at: string;
}

export function displacementsIn(events: EventView[]): Displacement[] {
  return events.flatMap(({ kind, failure, attempt, time }) => {
    const task = kind === "attempt_failed" && parseTask(failure?.preempted_by ?? "");
    return task ? { ...task, attempt: attempt ?? 0, at: time } : [];
  });
}
