import type { IterationView, RunDetail, StepView } from "../../api/schema";
import { type State, stateOf } from "../../parts/states";

type Outcome = Pick<IterationView, "state" | "training">;

/** An iteration of a search. */
export interface Trial extends IterationView {
  /** Its position in the search, from 0, like the output `trial` of `best_trial`. */
  number: number;
  /** `undefined`: it has none yet, or has diverged. */
  score?: number;
  status: State;
  /** Whether it is the best finished trial. */
  isBest: boolean;
}

const DIVERGED: State = { look: "failed", mark: "↯", label: "diverged" };
const PAUSED: State = { look: "waiting", mark: "‖", label: "paused" };
const STOPPED: State = { look: "idle", mark: "⊘", label: "stopped early" };

/** Returns whether no trial of a search can continue any more. */
export function hasEnded(run: Pick<RunDetail, "finished_at">, { iterations }: Pick<StepView, "iterations">): boolean {
  if (run.finished_at) return true;
  return Boolean(iterations && iterations.succeeded + iterations.failed >= iterations.total);
}

/** Returns how to show the state of a trial. The server reports a trial that the search has stopped as skipped. */
export function statusOf({ state, training }: Outcome, hasEnded: boolean): State {
  if (training?.diverged && ["skipped", "succeeded"].includes(state)) return DIVERGED;
  if (training?.stopped && state === "skipped") return hasEnded ? STOPPED : PAUSED;
  return stateOf(state);
}

/**
 * Returns the trials, the best first. Finished trials come first, because only they can be the result. The scores of the others
 * are comparable only after equally many checkpoints.
 */
export function rank(iterations: IterationView[], maximize: boolean, hasEnded: boolean): Trial[] {
  const trials = iterations.map((iteration): Trial => ({
    ...iteration,
    number: Number(iteration.iteration.split("-").at(-1)),
    score: iteration.training?.score ?? undefined,
    status: statusOf(iteration, hasEnded),
    isBest: false,
  }));
  const group = ({ state, score, status }: Trial) => {
    if (status.look === "failed") return 3;
    return score === undefined ? 2 : state === "succeeded" ? 0 : 1;
  };
  const progress = (trial: Trial) => (group(trial) === 1 ? (trial.training?.checkpoints ?? 0) : 0);
  const loss = (trial: Trial) => (group(trial) > 1 ? 0 : maximize ? -trial.score! : trial.score!);
  trials.sort((a, b) => group(a) - group(b) || progress(b) - progress(a) || loss(a) - loss(b) || a.number - b.number);
  if (trials[0] && group(trials[0]) === 0) trials[0].isBest = true;
  return trials;
}
