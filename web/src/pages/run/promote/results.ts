// A version must equal the one that `promote` in sdk/python/src/meson/_client/aliases.py makes of the same result.
import type { Definition, Program, RunDetail, StepView } from "../../../api/schema";
import { joinWords } from "../../../parts/shell";
import { type StoredFile, fileOf } from "../../../parts/values";
import type { Execution } from "../../step/place";

const WITHOUT_RESULT: (Program | undefined)[] = ["approval", "wait_for", "alias", "promote", "store", "install"];
const RETURNING: (Program | undefined)[] = ["return", "dynamic"];

/** An output that an alias can name. */
export interface Result {
  label: string;
  step: StepView;
  execution: Execution;
  output: string;
  /** `undefined`: it is a value, which Python must store together with its code. */
  file?: StoredFile;
}

type Source = Pick<Result, "step" | "execution">;

/** Returns the results of a step that the user has chosen, then those of the workflow, and then the others. Files come before values. */
export function resultsOf(
  { steps }: RunDetail,
  { nodes }: Definition,
  opened?: Source & { isChosen: boolean },
): Result[] {
  // The folder of an artifact in `produces` has no ending, but can contain a value.
  const produces = nodes.some(({ kind }) => "step" in kind && kind.step.produces?.length);
  const isPlain = ({ name, directory }: StoredFile) =>
    !/\/|\.value(\.json|\.pickle)?$/.test(name) && !(directory && produces);
  const others = steps.filter((step) => step !== opened?.step && !step.iterations && !step.round).reverse();
  const sources: Source[] = others.map((step) => ({ step, execution: { ...step, items: {} } }));
  const results = sources.concat(opened ?? []).flatMap(({ step, execution }) => {
    if (WITHOUT_RESULT.includes(step.program) || !["succeeded", "memoized"].includes(execution.state)) return [];
    const outputs = Object.entries(execution.outputs).filter(
      ([name, value]) => !name.startsWith("$") && value !== null,
    );
    return outputs.map(([output, value]): Result => {
      const file = fileOf(value);
      const label = `${step.name}${execution.iteration ? `[${execution.iteration}]` : ""}.${output}`;
      return { label, step, execution, output, file: file && isPlain(file) ? file : undefined };
    });
  });
  const rank = ({ step }: Result) =>
    opened?.isChosen && step === opened.step ? 0 : RETURNING.includes(step.program) ? 1 : 2;
  return results.sort((a, b) => rank(a) - rank(b) || Number(!a.file) - Number(!b.file));
}

export const versionOf = (run: string, { digest }: StoredFile): string => `${run}-${digest.split(":")[1]!.slice(0, 8)}`;

/** Returns the command that promotes a value. */
export function commandFor(run: string, alias: string, { step, output, execution: { iteration } }: Result): string {
  const flags = ["--step", step.name, "--output", output, ...(iteration ? ["--iteration", iteration] : [])];
  return joinWords(["mesonctl", "alias", "set", alias, run, ...flags]);
}
