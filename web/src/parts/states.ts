import type { StepView } from "../api/schema";
import { isFunction } from "./dynamic";

/** A colour of the tokens: `var(--failed)`, the class `failed` for chips, and `s-failed` for filled shapes. */
export type Look = "succeeded" | "running" | "waiting" | "failed" | "cached" | "idle";

export interface State {
  look: Look;
  /** Shows the state without colour. */
  mark: string;
  label: string;
}

const MARKS: Record<Look, string> = {
  succeeded: "✓",
  running: "▸",
  waiting: "◔",
  failed: "✕",
  cached: "⟲",
  idle: "·",
};

const state = (look: Look, label: string, mark = MARKS[look]): State => ({ look, label, mark });

/** The states of steps. Their order is that of the bytes in `GET /v1/runs/{run}/steps/{step}/states`. */
const STEP_STATES = {
  waiting: state("idle", "not started"),
  activated: state("idle", "not started"),
  ready: state("waiting", "waiting"),
  requested: state("waiting", "waiting"),
  launching: state("running", "starting"),
  running: state("running", "running"),
  unreachable: state("waiting", "unreachable"),
  succeeded: state("succeeded", "succeeded"),
  failed: state("failed", "failed"),
  timed_out: state("failed", "timed out"),
  killed: state("idle", "stopped", "⊘"),
  skipped: state("idle", "skipped", "⊘"),
  memoized: state("cached", "reused"),
  upstream_failed: state("idle", "not reached", "⊘"),
} satisfies Record<string, State>;

const STATES: Record<string, State> = {
  ...STEP_STATES,
  approval: state("waiting", "needs approval"),
  signal: state("waiting", "needs a signal"),
  data: state("waiting", "waits for data"),
  suspended: state("waiting", "waits for a call"),
  // These are states of runs.
  queued: state("waiting", "queued"),
  paused: state("waiting", "paused"),
  cancelled: state("idle", "cancelled", "⊘"),
  stuck: state("failed", "stuck"),
  // These are states of pools and coordinators.
  connected: state("succeeded", "connected"),
  disconnected: state("failed", "disconnected"),
  up: state("succeeded", "up"),
  draining: state("waiting", "draining"),
  down: state("failed", "down"),
};

/** Returns how to show a state of a run or a step. A later release may have states that are unknown here. */
export function stateOf(name: string): State {
  return STATES[name] ?? state("idle", name);
}

/** Returns the name of a step's state. Steps that wait for a person or a signal do not count as running. */
export function stepState({ program, state, attempts }: Pick<StepView, "program" | "state" | "attempts">): string {
  if (state === "waiting" && attempts > 0 && isFunction({ program })) return "suspended";
  // Each look for the data is an attempt. Between two looks, the step is ready.
  if (state === "ready" && attempts > 0 && program === "external") return "data";
  if (state !== "running") return state;
  return program === "approval" ? "approval" : program === "wait_for" ? "signal" : state;
}

/** Returns whether a step in this state has nothing left to do. */
export function isDone(state: string): boolean {
  return ["succeeded", "memoized", "skipped"].includes(state);
}

/** Returns the name of an iteration's state for a byte of `…/states`. */
export function stateOfByte(byte: number): string {
  return Object.keys(STEP_STATES)[byte] ?? "waiting";
}

/** One of each look, for legends. */
export const LEGEND: State[] = ["succeeded", "running", "requested", "failed", "memoized", "waiting"].map(stateOf);
