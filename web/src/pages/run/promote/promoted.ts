import type { Definition, RunDetail } from "../../../api/schema";
import { stepNamed } from "../../step/place";

/** A version that a step `promote` of the run has stored. The alias may name another one. */
export interface Promoted {
  label: string;
  alias: string;
  /** `undefined`: the step is in a loop, so only the server knows the version. */
  id?: string;
}

/** Returns the last version that a run has promoted for each alias. */
export function promotedBy({ steps }: RunDetail, definition: Definition): Promoted[] {
  const found = new Map<string, Promoted>();
  for (const { name, state, iterations, outputs } of steps) {
    if (!["succeeded", "memoized"].includes(state) && !iterations?.succeeded) continue;
    const kind = stepNamed(definition, name)?.kind;
    const builtin = typeof kind === "object" && "builtin" in kind ? kind.builtin : undefined;
    if (typeof builtin !== "object" || !("promote" in builtin)) continue;
    const [alias, id] = [builtin.promote, typeof outputs.id === "string" ? outputs.id : undefined];
    found.set(alias, { label: `the version that this run has stored for ${alias}`, alias, id });
  }
  return [...found.values()];
}
