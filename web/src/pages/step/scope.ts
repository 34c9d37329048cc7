// The variables of one execution of a step. The rules are those of crates/core/src/run/scope.rs.
import type { Definition, IterationView, Node, RunDetail } from "../../api/schema";
import { isCalls } from "../../parts/dynamic";
import { isDone } from "../../parts/states";
import { dateOf, timeOf } from "../../parts/zoned";
import { loopsAround } from "../loop/loops";
import { type Lookup, evaluate } from "./template";

/** The outputs of a longer loop are not read. */
const MAX_GATHERED = 200;

export interface Stored {
  run: RunDetail;
  definition: Definition;
  /** Reads the iterations of a step, from the position `first` on. */
  iterations: (step: string, first: string, limit: number) => Promise<IterationView[]>;
}

interface Place {
  /** The loops around the expression, the outermost first. */
  loops: Node[];
  /** The iteration of each loop. */
  path: number[];
  items: Record<string, unknown>;
}

/** Returns the variables of a step in the iteration `iteration`, like `2-17`. */
export function scopeOf(stored: Stored, step: string, iteration: string | undefined, items: Place["items"]): Lookup {
  const path = iteration ? iteration.split("-").map(Number) : [];
  return lookupAt(stored, { loops: loopsAround(stored.definition, step), path, items });
}

function lookupAt(stored: Stored, place: Place): Lookup {
  const { run } = stored;
  const time = timeOf(run);
  const { loops, path, items } = place;
  return async (name, field) => {
    if (name === "params") return run.params;
    if (name === "run") return { id: run.id, workflow: run.workflow, scheduled_at: time, day: dateOf(time) };
    if (path.length < loops.length) return outputsOf(stored, { ...place, path: [] }, name);
    // Inside a `map` or a search, the items are the variables of that loop, and the arguments are not known.
    if (name === "call" && loops.some(isCalls)) return loops.length === 1 ? items : undefined;
    for (const [level, { kind }] of [...loops.entries()].reverse()) {
      if ("for_each" in kind && kind.for_each.over.some(([variable]) => variable === name)) return items[name];
      const carried = "repeat" in kind ? kind.repeat.carry?.find((it) => it.name === name) : undefined;
      if (!carried) continue;
      const [outer, round] = [path.slice(0, level), path[level]!];
      if (round === 0)
        return evaluate(carried.first, lookupAt(stored, { loops: loops.slice(0, level), path: outer, items }));
      const previous = { loops: loops.slice(0, level + 1), path: [...outer, round - 1], items };
      return evaluate(carried.next, lookupAt(stored, previous));
    }
    const repeat = loops.findLastIndex(({ kind }) => "repeat" in kind);
    if (name === "round" && field === undefined && repeat >= 0) return path[repeat]! + 1;
    return outputsOf(stored, place, name);
  };
}

/** Returns the outputs of a step, as the place sees them. `undefined`: they are not known. */
async function outputsOf({ run, definition, iterations }: Stored, { loops, path }: Place, name: string) {
  const step = run.steps.find((step) => step.name === name);
  if (!step) return undefined;
  const around = loopsAround(definition, name);
  if (around.length === 0) return isDone(step.state) ? step.outputs : undefined;
  if (around.every((loop, level) => loop === loops[level])) {
    if (path.length < around.length) return undefined;
    const position = path.slice(0, around.length).join("-");
    const [found] = await iterations(name, position, 1);
    return found?.iteration === position && isDone(found.state) ? found.outputs : undefined;
  }
  if (loops.length > 0 || around.length > 1 || !isDone(step.state)) return undefined;
  // After a `repeat`, the last round counts. After a `for_each`, each output is a list.
  if ("repeat" in around[0]!.kind) return step.outputs;
  const total = step.iterations?.total ?? Infinity;
  const all = total <= MAX_GATHERED ? await iterations(name, "0", MAX_GATHERED) : [];
  if (all.length !== total) return undefined;
  const names = new Set(all.flatMap(({ outputs }) => Object.keys(outputs)));
  return Object.fromEntries([...names].map((name) => [name, all.map(({ outputs }) => outputs[name] ?? null)]));
}
