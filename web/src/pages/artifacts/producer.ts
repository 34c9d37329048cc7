import type { ArtifactView, Definition, RunDetail } from "../../api/schema";
import { parseTask } from "../../parts/ids";
import { bestTrialOf, sourceOf } from "../loop/best";
import { stepNamed } from "../step/place";

/** One execution of a step. */
export interface Producer {
  step: string;
  /** Missing outside of loops, and if it is not known. */
  iteration?: string;
}

/** Returns the step that has written a version. `promote` and `best_trial` only pass a file on, so it follows their inputs. */
export function producerOf(definition: Definition, run: RunDetail, { step, task }: ArtifactView): Producer {
  let producer: Producer = { step, iteration: parseTask(task)?.iteration };
  for (;;) {
    const settings = stepNamed(definition, producer.step);
    const name = settings && sourceOf(settings);
    const source = run.steps.find((step) => step.name === name);
    if (!source) return producer;
    const isInSameLoop = Boolean(source.iterations ?? source.round);
    const iteration = stepNamed(definition, source.name)?.search
      ? bestTrialOf(definition, run, source.name)
      : isInSameLoop
        ? producer.iteration
        : undefined;
    producer = { step: source.name, iteration };
  }
}
