import type { ArtifactView, Definition, Program, RunDetail, Step } from "../../api/schema";
import { parseTask } from "../../parts/ids";
import { bestTrialOf, sourceOf } from "../loop/best";
import { stepNamed } from "../step/place";

/** One execution of a step. */
export interface Producer {
  step: string;
  /** Missing outside of loops, and if it is not known. */
  iteration?: string;
}

type RunStep = RunDetail["steps"][number];

/** The steps that the Python SDK adds to pass a value on. */
const PASSING: (Program | undefined)[] = ["store", "choice", "return"];

/** Returns the step that has written a version. It follows the inputs of steps that only pass a file on, like `promote`. */
export function producerOf(definition: Definition, run: RunDetail, { step, task }: ArtifactView): Producer {
  let producer: Producer = { step, iteration: parseTask(task)?.iteration };
  const visited = new Set<string>();
  for (;;) {
    visited.add(producer.step);
    const settings = stepNamed(definition, producer.step);
    const source = settings && passedFrom(settings, run);
    if (!source || visited.has(source.name)) return producer;
    const isInSameLoop = Boolean(source.iterations ?? source.round);
    const iteration = stepNamed(definition, source.name)?.search
      ? bestTrialOf(definition, run, source.name)
      : isInSameLoop
        ? producer.iteration
        : undefined;
    producer = { step: source.name, iteration };
  }
}

/** Returns the step whose result a step passes on. `undefined`: it makes its own result, or the source is not known. */
function passedFrom(step: Step, { steps }: RunDetail): RunStep | undefined {
  const own = steps.find(({ name }) => name === step.name);
  if (!PASSING.includes(own?.program)) return steps.find(({ name }) => name === sourceOf(step));
  const { result = "", otherwise } = step.inputs ?? {};
  const names = [...namesIn(result), ...namesIn(otherwise ?? "")];
  const sources = steps.filter(({ name, state }) => names.includes(name) && state !== "skipped");
  // Of several parts, such as a scaler and a model, the last one is the most likely result of the training.
  if (otherwise === undefined || sources.length < 2) return sources.at(-1);
  // The steps of both alternatives have run. The files show which one was chosen.
  const chosen = digestsOf(own);
  return chosen.length > 0 ? sources.find((source) => chosen.every((it) => digestsOf(source).includes(it))) : undefined;
}

/** Returns the names that an expression starts its paths with, outside of quotes. */
function namesIn(input: string): string[] {
  const words = input.matchAll(/"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|(?<![\w.])(?:steps\.)?(\w+)/g);
  return [...words].flatMap(([, name]) => name ?? []);
}

const digestsOf = (step: RunStep | undefined): string[] =>
  JSON.stringify(step?.outputs ?? {}).match(/sha256:\w+/g) ?? [];
