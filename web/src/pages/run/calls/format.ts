import type { IterationView, Step } from "../../../api/schema";
import { argvOf } from "../../../parts/command";
import { isInherited, pathsOf } from "../../../parts/internals";
import { formatReadable, resultOf } from "../../../parts/values";
import { PLACE_OF_ERROR } from "../../step/Why";

const ARGUMENT = /\$\{\{ (?:call\.)?(\w+) \}\}/g;

/** Formats the arguments of a call. A program has its command line, and then its data. */
export function formatArguments(items: IterationView["items"], step: Step | undefined): string {
  const paths = pathsOf(step);
  const template = argvOf(step).join(" ");
  const used = [...template.matchAll(ARGUMENT)].map(([, name]) => name);
  const command = template.replace(ARGUMENT, (all, name: string) =>
    name in items ? formatReadable(items[name]) : all,
  );
  const others = Object.entries(items)
    .filter(([name]) => !used.includes(name) && !isInherited(name))
    .map(([name, value]) => `${paths.get(name) ?? name}=${formatReadable(value)}`);
  return [command, ...others].filter(Boolean).join(", ");
}

export function formatResult({ outputs }: IterationView): string {
  return Object.keys(outputs).length > 0 ? formatReadable(resultOf(outputs)) : "";
}

/** Returns the exception of a Python function, or else the last line of an error. */
export function errorLine(error: string): string | undefined {
  const lines = error.trim().split("\n");
  return (PLACE_OF_ERROR.test(lines[1] ?? "") ? lines[1] : lines.at(-1))?.replace(PLACE_OF_ERROR, "");
}
