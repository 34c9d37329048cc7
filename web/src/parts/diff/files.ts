import { formatBytes } from "../amounts";
import { MAX_BYTES, cellsOf, isNotebook, textOf } from "../notebook/file";
import { isSameBytes } from "../values";
import type { Change } from "./Diff";

const MAX_TEXT_BYTES = 2 ** 20;

type Files = Map<string, Uint8Array>;

/** Returns the files whose bytes differ, in the order of their paths. */
export function compareFiles(before: Files, after: Files): Change[] {
  return [...new Set([...before.keys(), ...after.keys()])].sort().flatMap((name) => {
    const [old, young] = [before.get(name), after.get(name)];
    return old && young && isSameBytes(old, young) ? [] : [changeOf(name, old, young)];
  });
}

function changeOf(name: string, old?: Uint8Array, young?: Uint8Array): Change {
  const present = [old, young].filter((bytes) => bytes !== undefined);
  const noted = (note: string) => ({ name, before: old && "", after: young && "", note });
  const sizes = present.map(({ length }) => formatBytes(length)).join(" → ");
  const sources = isNotebook(name) ? present.map(sourceOf) : [];
  const hasSources = sources.length > 0 && !sources.includes(undefined);
  if (!hasSources && present.some(({ length }) => length > MAX_TEXT_BYTES))
    return noted(`This file differs, but is too large for a diff: ${sizes}.`);
  const texts = hasSources ? sources : present.map(decode);
  if (texts.includes(undefined)) return noted(`This binary file differs: ${sizes}.`);
  const [before, after] = [old && texts[0], young && texts.at(-1)];
  return before === after
    ? noted("Only the outputs or the metadata of this notebook differ.")
    : { name, before, after };
}

/** `undefined`: it is not UTF-8 text. Replacing its invalid bytes could hide a difference. */
function decode(bytes: Uint8Array): string | undefined {
  try {
    return bytes.includes(0) ? undefined : new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return undefined;
  }
}

/** Returns the cells of a notebook without their outputs. `undefined`: it is too large or damaged. */
function sourceOf(bytes: Uint8Array): string | undefined {
  if (bytes.length > MAX_BYTES) return undefined;
  try {
    const cells = cellsOf(bytes).map(({ cell_type, source }) => `# %% ${cell_type}\n${textOf(source)}`);
    const source = cells.join("\n\n");
    return source.length > MAX_TEXT_BYTES ? undefined : source;
  } catch {
    return undefined;
  }
}
