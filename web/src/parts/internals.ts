// What Meson adds to the steps, files and tags of a user. Pages fold it. sdk/python/src/meson/_graph writes most of it.
import type { Command, Definition, Step } from "../api/schema";

/** Returns whether Meson has added an input, to pass on the files of earlier scripts. */
export const isInherited = (input: string): boolean => input === "earlier_files" || input === "earlier_order";

/** Returns whether Meson has named an input. `pathsOf` has the paths of those that are data of the user. */
export const isInternalInput = (input: string): boolean => isInherited(input) || /^linked_data_\d+$/.test(input);

/** Returns whether a command starts a program of Meson. The call of an R function has no variant of its own. */
export function isInternalProgram(command: Command): boolean {
  if ("argv" in command) return command.argv.some((word) => /MESON_LIB\b/.test(word));
  return !("shell" in command || "script" in command || "hive" in command);
}

/** `.meson-modules` and `.meson-packages` have the code and the packages of the user. */
export const isInternalFile = (path: string): boolean => /^\.meson-(?!modules\/|packages\/)/.test(path);

export const isInternalTag = (name: string): boolean => name === "code_digest";

/** Matches the expression that passes a value to a script in the spelling of Python. Its group is that value. */
export const AS_PYTHON = /([\w.[\]"]+) == true \? "True" : \1 == false \? "False" : \1 == null \? "None" : \1/;

/** Returns the path of each input in the working folder of a script, by the name of the input. */
export const pathsOf = (step: Step | undefined): Map<string, string> =>
  new Map(Object.entries(step?.workdir?.data ?? {}).map(([path, input]) => [input, path]));

export const runsInPlace = ({ nodes }: Definition): boolean =>
  nodes.some(({ kind }) => {
    if (!("step" in kind)) return false;
    const own = kind.step.kind;
    return typeof own === "object" && "workflow" in own
      ? runsInPlace(own.workflow.definition)
      : Boolean(kind.step.workdir?.in_place);
  });
