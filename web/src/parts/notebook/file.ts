import type { ICell } from "@jupyterlab/nbformat";
import { isObject } from "../values";

const FORMAT = 4;
/** The browser holds a notebook several times in its memory while it parses it. */
export const MAX_BYTES = 100 * 2 ** 20;

/** Python writes these numbers into a notebook, but JSON lacks them. */
const STRING_OR_NOT_FINITE = /"[^"\\]*(?:\\.[^"\\]*)*"|-?Infinity|NaN/g;

export const isNotebook = (name: string): boolean => /\.ipynb$/i.test(name);

/** Joins a text of a notebook, which can be a list of lines. */
export const textOf = (text: unknown): string =>
  Array.isArray(text) ? text.join("") : typeof text === "string" ? text : "";

/** Returns the cells of a notebook: https://nbformat.readthedocs.io/en/latest/format_description.html */
export function cellsOf(bytes: Uint8Array): ICell[] {
  let content: unknown;
  try {
    content = JSON.parse(
      new TextDecoder().decode(bytes).replace(STRING_OR_NOT_FINITE, (it) => (it.startsWith('"') ? it : `"${it}"`)),
    );
  } catch {
    throw new Error("it is not valid JSON, and may be incomplete");
  }
  if (!isObject(content) || typeof content.nbformat !== "number") throw new Error("it is not a Jupyter notebook");
  if (content.nbformat !== FORMAT) throw new Error(`it has format ${content.nbformat}, and not ${FORMAT}`);
  if (!Array.isArray(content.cells) || !content.cells.every(isObject)) throw new Error("its cells are damaged");
  return content.cells as ICell[];
}
