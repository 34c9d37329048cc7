import type { Definition, RunDetail, Step } from "../../../api/schema";
import { formatValue } from "../../../parts/Json";
import { argvOf, commandOf } from "../../../parts/command";
import { isFunction } from "../../../parts/dynamic";
import { joinWords } from "../../../parts/shell";
import { fileOf, withoutTags } from "../../../parts/values";
import { stepNamed } from "../../step/place";

type Run = Pick<RunDetail, "id" | "workflow" | "tags" | "params" | "steps">;

export interface Continuation {
  command: string;
  /** What the user must add, because the run has not recorded it. */
  hint: string;
}

/** Returns the `mesonctl run --from` for a run. */
export function continuationOf(run: Run, definition: Definition): Continuation {
  const find = (step?: { name: string }) => step && stepNamed(definition, step.name);
  const script = run.tags?.command ? find(run.steps.find(({ program }) => program === "script")) : undefined;
  if (script) return ofCommand(run, script);

  const caller = commandOf(find(run.steps.find(isFunction)));
  const file = caller && "function" in caller ? /.*\.py:\w+$/.exec(caller.function.target)?.[0] : undefined;
  const params = Object.entries(run.params).filter(
    ([name, value]) =>
      JSON.stringify(value) !== JSON.stringify(definition.params?.find((it) => it.name === name)?.default),
  );
  const flags = params.flatMap(([name, value]) => [
    "-p",
    `${name}=${fileOf(value) ? "@PATH" : formatValue(withoutTags(value))}`,
  ]);
  const hints = [
    !file && "Replace FILE by your workflow file.",
    params.some(([, value]) => fileOf(value)) && "Replace PATH by the path of the data.",
  ];
  return {
    command: joinWords(["mesonctl", "run", file ?? "FILE", ...flags, "--from", run.id]),
    hint: hints.filter(Boolean).join(" "),
  };
}

/** The tag `command` can be cut, and can be any text. So the words come from the step. */
function ofCommand(run: Run, step: Step): Continuation {
  const { data = {}, checkpoint, in_place } = step.workdir ?? {};
  const flags = Object.keys(data).flatMap((path) => ["--data", path]);
  if (checkpoint) flags.push("--checkpoint", checkpoint);
  if (in_place) flags.push("--in-place");
  if (step.options?.resumes) flags.push("--resume", "--keep-checkpoints");
  // A search adds its flags as expressions.
  const words = argvOf(step)
    .filter((word) => !/(?<!\$)\$\{\{/.test(word))
    .map((word) => word.replaceAll("$${{", "${{"));
  return {
    command: joinWords(["mesonctl", "run", "--from", run.id, "--name", run.workflow, ...flags, "--", ...words]),
    hint: step.search
      ? "Add --search and your other options again."
      : "If you used other options, like --gpus, add them again.",
  };
}
