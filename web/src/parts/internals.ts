// What Meson adds to the steps, files and tags of a user. Pages fold it. sdk/python/src/meson/_graph writes most of it.
import type { Definition, Step } from "../api/schema";
import { isObject } from "./values";

/** Returns whether Meson has added an input, to pass on the files of earlier scripts. */
export const isInherited = (input: string): boolean => input === "earlier_files" || input === "earlier_order";

/** Returns whether Meson has named an input. `workdirOf` has the paths of those that are data of the user. */
export const isInternalInput = (input: string): boolean => isInherited(input) || /^linked_data_\d+$/.test(input);

export const isInternalVariable = (name: string): boolean => name.startsWith("MESON_");

/** Returns whether a command line starts a program of Meson, which then calls the code of the user. */
export const isInternalProgram = (command: string): boolean => / -m meson\.|MESON_LIB\b/.test(command);

/** `.meson-modules` and `.meson-packages` have the code and the packages of the user. */
export const isInternalFile = (path: string): boolean => /^\.meson-(?!modules\/|packages\/)/.test(path);

export const isInternalTag = (name: string): boolean => name === "code_digest";

/** Matches the expression that passes a value to a script in the spelling of Python. Its group is that value. */
export const AS_PYTHON = /([\w.[\]"]+) == true \? "True" : \1 == false \? "False" : \1 == null \? "None" : \1/;

/** How a script uses its working folder. */
export interface Workdir {
  /** The path of each input in the folder, by the name of the input. */
  paths: Map<unknown, string>;
  checkpoint?: string;
  keep: string[];
  isInPlace: boolean;
}

export function workdirOf({ env }: Pick<Step, "env">): Workdir {
  const { data, checkpoint, keep, in_place } = parseObject(env?.MESON_WORKDIR ?? "{}");
  return {
    paths: new Map(Object.entries(isObject(data) ? data : {}).map(([path, input]) => [input, path])),
    checkpoint: typeof checkpoint === "string" ? checkpoint : undefined,
    keep: Array.isArray(keep) ? keep.map(String) : [],
    isInPlace: Boolean(in_place),
  };
}

export const runsInPlace = ({ nodes }: Definition): boolean =>
  nodes.some(({ kind }) => {
    if (!("step" in kind)) return false;
    const own = kind.step.kind;
    return typeof own === "object" && "workflow" in own
      ? runsInPlace(own.workflow.definition)
      : workdirOf(kind.step).isInPlace;
  });

function parseObject(text: string): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(text);
    return isObject(value) ? value : {};
  } catch {
    // A workflow can set the variable to any text.
    return {};
  }
}
