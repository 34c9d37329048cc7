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

/** Matches the task id in the message of `Failure::DISPLACED`. A step's own failure has no such class. */
const DISPLACED = /^[^(]*\(infrastructure [^\n]*?: displaced by ([^\s,]+),/;

export function displacementsIn(events: EventView[]): Displacement[] {
  return events.flatMap(({ kind, text, attempt, time }) => {
    const task = kind === "attempt_failed" && parseTask(DISPLACED.exec(text)?.[1] ?? "");
    return task ? { ...task, attempt: attempt ?? 0, at: time } : [];
  });
}
