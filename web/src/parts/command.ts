import type { Command, Step } from "../api/schema";

/** Returns `undefined` if the step has no process, or starts a container or Spark. */
export function commandOf(step: Step | undefined): Command | undefined {
  return typeof step?.kind === "object" && "command" in step.kind ? step.kind.command : undefined;
}

/** Returns the words of a command line. A shell text and the typed programs of Meson have none. */
export function argvOf(step: Step | undefined): string[] {
  const command = commandOf(step);
  if (!command) return [];
  if ("script" in command) return command.script.argv;
  return "argv" in command ? command.argv : "hive" in command ? command.hive : [];
}
