// The definition of a dynamic run grows: crates/core/src/definition/callee.rs describes its shape.
import type { Definition, Node, StepView } from "../api/schema";

/** The steps of a run, in the order of its definition. */
type Steps = Pick<StepView, "name" | "program">[];

/** Returns whether a step is the function of a dynamic workflow. */
export const isFunction = ({ program }: Pick<StepView, "program">): boolean => program === "dynamic";

/** Returns whether the iterations of a node are the calls of a function. */
export const isCalls = ({ kind }: Node): boolean => "for_each" in kind && kind.for_each.over.length === 0;

/** Returns the name for one execution of a step in a loop. A dynamic run has no loops outside of its calls. */
export const iterationNoun = (steps: Steps): string => (steps.some(isFunction) ? "call" : "iteration");

/** Returns whether the run has added steps since this definition was read. */
export function isOutdated({ nodes }: Definition, steps: Steps): boolean {
  return steps.some(isFunction) && nodes.filter(({ kind }) => "step" in kind).length < steps.length;
}

/** Returns the number of all calls of a dynamic run, or of the failed ones. */
export function countCalls(steps: StepView[], which: "total" | "failed"): number {
  return steps.reduce((sum, { iterations }) => sum + (iterations?.[which] ?? 0), 0);
}
