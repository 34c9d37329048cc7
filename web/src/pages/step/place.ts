import { api } from "../../api/client";
import { useIterations } from "../../api/iterations";
import { isFunction } from "../../parts/dynamic";
import { isInherited } from "../../parts/internals";
import type { Task } from "../../parts/report/files";
import { formatReadable } from "../../parts/values";
import type { Definition, IterationView, Node, RunDetail, Step, StepView } from "../../api/schema";

/** What selects one execution of a step in the URL. */
const EXECUTION = ["iteration", "attempt", "rank"];

/** The largest number in the position of an iteration. */
const LAST = 4294967295;
const MAX_ROUNDS = 500;

/** Returns the position before an iteration like `2-17`, to read exactly this one from a list. */
export function before(iteration: string): string {
  const numbers = iteration.split("-").map(Number);
  const end = numbers.findLastIndex((number) => number > 0) + 1;
  if (end === 0) return "";
  const previous = [...numbers.slice(0, end - 1), numbers[end - 1]! - 1];
  return (end < numbers.length ? [...previous, LAST] : previous).join("-");
}

export function stepNode(nodes: Node[], name: string): Node | undefined {
  return nodes.find(({ kind }) => "step" in kind && kind.step.name === name);
}

export function stepNamed({ nodes }: Definition, name: string): Step | undefined {
  const kind = stepNode(nodes, name)?.kind;
  return kind && "step" in kind ? kind.step : undefined;
}

/** Returns the names of all steps inside a node. */
export function stepsIn({ nodes }: Definition, { kind }: Node): string[] {
  const inside = (...ids: (number | null | undefined)[]) =>
    ids.flatMap((id) => (typeof id === "number" ? stepsIn({ nodes } as Definition, nodes[id]!) : []));
  if ("step" in kind) return [kind.step.name];
  if ("sequence" in kind) return inside(...kind.sequence);
  if ("parallel" in kind) return inside(...kind.parallel.branches);
  if ("graph" in kind) return inside(...kind.graph.children);
  if ("for_each" in kind) return inside(kind.for_each.body);
  if ("repeat" in kind) return inside(kind.repeat.body);
  return inside(kind.when.then, kind.when.otherwise);
}

/** Returns the parameters of the URL with another step. Its newest execution is selected, and the same tab stays open. */
export function selectStep(params: URLSearchParams, step: string): URLSearchParams {
  const kept = [...params].filter(([name]) => !EXECUTION.includes(name));
  return new URLSearchParams({ ...Object.fromEntries(kept), step });
}

/** One execution of a step: what `StepView` and `IterationView` have in common. */
export type Execution = Pick<
  IterationView,
  | "state"
  | "attempts"
  | "outputs"
  | "error"
  | "started_at"
  | "finished_at"
  | "host"
  | "mates"
  | "pool"
  | "url"
  | "asked"
  | "has_report"
  | "reuse"
  | "training"
> & { iteration?: string; items: IterationView["items"] };

/**
 * Returns the execution of a step that a page shows. In a loop, that is the given iteration. Without one, it is the first failed
 * iteration of a `for_each`, else the first one, and the newest round of a `repeat`. Of the calls of a dynamic function, an
 * active one comes first, because the function may have caught the failures.
 */
export function useExecution(
  run: RunDetail,
  step: StepView,
  wanted: string,
): { execution?: Execution; error: unknown } {
  const isInLoop = Boolean(step.iterations ?? step.round);
  const hasFailures = Boolean(step.iterations?.failed);
  const path = { run: run.id, step: step.name };
  const failures = api.useQuery(
    "get",
    "/v1/runs/{run}/steps/{step}/failures",
    { params: { path } },
    { enabled: !wanted && hasFailures },
  );
  const active = run.steps.some(isFunction) ? run.live.find((live) => live.step === step.name) : undefined;
  const iteration = wanted || active?.iteration || failures.data?.groups[0]?.iteration || "";
  const isRepeated = !iteration && !step.iterations;
  const query = { after: before(iteration), limit: isRepeated ? MAX_ROUNDS : 1 };
  const list = useIterations(
    run.id,
    step.name,
    query,
    isInLoop && (Boolean(wanted) || !hasFailures || failures.isFetched),
  );
  const inLoop = list.data?.items.at(-1);
  if (!isInLoop || (list.data && !inLoop)) return { execution: { ...step, items: {} }, error: null };
  return { execution: inLoop, error: failures.error ?? list.error };
}

/**
 * Returns the task with the given attempt and rank, by default the first one of the newest attempt. `undefined`: no process has
 * started.
 */
export function taskOf(
  run: string,
  step: string,
  { attempts, iteration, state, started_at }: Execution,
  chosen: { attempt: string; rank: string },
): Task | undefined {
  if (attempts === 0 || (attempts === 1 && !started_at)) return undefined;
  const attempt = Number(chosen.attempt) || attempts;
  const place = [run, step, iteration, attempt].filter((part) => part !== undefined && part !== "").join(".");
  return {
    id: Number(chosen.rank) ? `${place}-${chosen.rank}` : place,
    isLive: ["running", "unreachable", "launching"].includes(state) && attempt === attempts,
  };
}

/** Names an iteration by its loop variables: `region = emea`. */
export function formatItems(items: Execution["items"]): string {
  return Object.entries(items)
    .filter(([name]) => !isInherited(name))
    .map(([name, value]) => `${name} = ${formatReadable(value)}`)
    .join(", ");
}
