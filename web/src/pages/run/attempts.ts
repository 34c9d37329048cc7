import type { EventView } from "../../api/schema";

/** The time in which an attempt had a process. */
export interface Process {
  started_at: string;
  finished_at?: string;
  /** Missing: the state of the step. */
  state?: string;
}

const STARTS = ["attempt_launching", "attempt_running"];
const ENDS = new Map([
  ["attempt_suspended", "succeeded"],
  ["attempt_failed", "failed"],
  ["step_ended", undefined],
]);

/** Returns when a step outside of loops had a process. With `isCut`, later events are missing, so the last one has no end. */
export function processesOf(step: string, events: EventView[], isCut: boolean): Process[] {
  const ended: Process[] = [];
  let start: string | undefined;
  for (const { kind, time } of events.filter((event) => event.step === step)) {
    if (STARTS.includes(kind)) start ??= time;
    if (start && ENDS.has(kind)) {
      ended.push({ started_at: start, finished_at: time, state: ENDS.get(kind) });
      start = undefined;
    }
  }
  if (isCut) start ??= events.at(-1)?.time;
  return start ? [...ended, { started_at: start }] : ended;
}
