import type { Definition, RunDetail, Step } from "../../api/schema";

/** Returns the name of the step that the input of a `best_trial` or a `promote` refers to. */
export function sourceOf({ kind, inputs }: Step): string | undefined {
  if (typeof kind !== "object" || !("builtin" in kind)) return undefined;
  return /^\$\{\{\s*(?:steps\.)?(\w+)/.exec(inputs?.of ?? "")?.[1];
}

/** Returns the iteration that `best_trial` has chosen from the trials of a step. */
export function bestTrialOf({ nodes }: Definition, run: RunDetail, trials: string): string | undefined {
  const choosers = nodes.flatMap(({ kind }) =>
    "step" in kind && sourceOf(kind.step) === trials ? kind.step.name : [],
  );
  const best = run.steps.find(({ name, program }) => program === "best_trial" && choosers.includes(name));
  // In a loop, the number lacks the position of the outer iteration.
  const trial = best && !best.iterations && !best.round ? best.outputs.trial : undefined;
  return typeof trial === "number" ? String(trial) : undefined;
}
