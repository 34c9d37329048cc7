import { formatShort } from "../../parts/Time";
import { shortId } from "../../parts/ids";
import { formatReadable } from "../../parts/values";
import { formatZoned, namedTimeOf } from "../../parts/zoned";
import { type Experiment, fieldsOf } from "../runs/fields";
import { ownFlags } from "../runs/flags";

const MAX_SETTINGS = 3;
const MAX_VALUE_CHARS = 24;

/** Names runs by their named time and the settings that differ, or else by their start. Runs with the same name also get their short ids. */
export function namesOf(runs: Experiment[]): string[] {
  const different = fieldsOf(runs)
    .filter(({ group }) => group === "Parameters")
    .map((field) => ({ ...field, count: new Set(runs.map((run) => JSON.stringify(field.valueOf(run)))).size }))
    .filter(({ count }) => count > 1)
    .sort((a, b) => b.count - a.count);
  // The flags of a command are settings too, so the command itself is only needed if it tells more runs apart.
  const flags = different.filter(({ title }) => title !== "command");
  const countBy = (fields: typeof different) =>
    new Set(runs.map((run) => JSON.stringify(fields.map(({ valueOf }) => valueOf(run))))).size;
  const hasFlags = runs.every((run) => flags.some(({ valueOf }) => valueOf(run) !== undefined));
  const settings = (hasFlags && countBy(flags) === countBy(different) ? flags : different).slice(0, MAX_SETTINGS);
  const names = runs.map((run) => {
    const own = settings.filter(({ valueOf }) => valueOf(run) !== undefined);
    const words = own.map(
      ({ title, valueOf }) =>
        (title === "command" && ownFlags(valueOf(run), runs.map(valueOf))) || `${title}=${shorten(valueOf(run))}`,
    );
    const time = namedTimeOf(run);
    return [...(time ? [formatZoned(time)] : []), ...words].join(" ") || formatShort(run.created_at);
  });
  const isShared = (name: string) => names.indexOf(name) !== names.lastIndexOf(name);
  return names.map((name, i) => (isShared(name) ? `${name} (${shortId(runs[i]!.id)})` : name));
}

/** Keeps the end of a long value, because paths differ there. */
function shorten(value: unknown): string {
  const chars = [...formatReadable(value)];
  return (chars.length > MAX_VALUE_CHARS ? "…" : "") + chars.slice(-MAX_VALUE_CHARS).join("");
}
