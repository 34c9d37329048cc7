// Splits a notebook into blocks and pages that are small enough to keep the browser responsive.
import { type ICell, type IOutput, isCode, isError, isMarkdown, isStream } from "@jupyterlab/nbformat";
import { removeMath, replaceMath } from "@jupyterlab/rendermime/lib/latex";
import { marked } from "marked";
import { formatCount } from "../amounts";
import { screenOf } from "../log/terminal";
import { isObject } from "../values";
import { textOf } from "./file";

const MAX_TEXT_CHARS = 100_000;
/** The search for links in a line takes quadratic time. */
const MAX_LINE_CHARS = 1000;
/** A page is full at this many characters. This is also the limit for one block of HTML. */
const PAGE_CHARS = 1_000_000;
/** The least that a block counts for, so that a page has at most 400 blocks. */
const BLOCK_CHARS = 2500;
/** An image needs much less time than HTML of the same length. */
const IMAGE_DISCOUNT = 16;
/** What an element counts for. The time to parse nested elements grows quadratically. */
const ELEMENT_CHARS = 100;
const SVG = "image/svg+xml";
const IMAGES = [SVG, "image/png", "image/jpeg", "image/gif", "image/webp"];

/** The source of a cell, or one of its outputs. HTML is not sanitized yet, and an image is in Base64. */
export type Block =
  | { kind: "code"; source: string; count?: number }
  | { kind: "markdown" | "html" | "text" | "error" | "note"; source: string }
  | { kind: "image"; source: string; type: string };

/** Returns at least one page. */
export function pagesOf(cells: ICell[]): Block[][] {
  const pages: Block[][] = [[]];
  let used = 0;
  for (const block of cells.flatMap(blocksOf)) {
    const chars = Math.max(BLOCK_CHARS, weightOf(block));
    if (used > 0 && used + chars > PAGE_CHARS) {
      pages.push([]);
      used = 0;
    }
    pages.at(-1)!.push(block);
    used += chars;
  }
  return pages;
}

function weightOf({ kind, source }: Block): number {
  if (kind === "image") return source.length / IMAGE_DISCOUNT;
  if (kind !== "html" && kind !== "markdown") return source.length;
  const elements = source.match(/<[a-z]/gi)?.length ?? 0;
  const images = source.match(/;base64,[\w+/]*/g)?.join("").length ?? 0;
  return Math.max(source.length - images + images / IMAGE_DISCOUNT, elements * ELEMENT_CHARS);
}

function blocksOf(cell: ICell): Block[] {
  const source = textOf(cell.source);
  if (isMarkdown(cell)) return [ofMarkdown(source, cell.attachments)];
  if (!isCode(cell)) return [{ kind: "text", source: shorten(source) }];
  const count = typeof cell.execution_count === "number" ? cell.execution_count : undefined;
  const outputs = Array.isArray(cell.outputs) ? cell.outputs.filter(isObject) : [];
  return [{ kind: "code", source: shorten(source), count }, ...joinStreams(outputs).flatMap(ofOutput)];
}

/** A kernel splits what a cell prints into many outputs, even within a progress bar. */
function joinStreams(outputs: IOutput[]): IOutput[] {
  const joined: IOutput[] = [];
  for (const output of outputs) {
    const last = joined.at(-1);
    if (last && isStream(last) && isStream(output) && last.name === output.name) {
      last.text = textOf(last.text) + textOf(output.text);
    } else joined.push({ ...output });
  }
  return joined;
}

function ofOutput(output: IOutput): Block[] {
  if (isStream(output)) {
    const text = textOf(output.text);
    return [{ kind: "text", source: shorten(/[\r\b]/.test(text) ? screenOf(text).join("\n") : text) }];
  }
  if (isError(output)) {
    const traceback = Array.isArray(output.traceback) ? output.traceback.join("\n") : "";
    return [{ kind: "error", source: shorten(traceback || `${output.ename}: ${output.evalue}`) }];
  }
  const data: Record<string, unknown> = isObject(output.data) ? output.data : {};
  const [html, markdown] = [textOf(data["text/html"]), textOf(data["text/markdown"])];
  const plain = textOf(data["text/plain"]) || textOf(data["text/latex"]);
  const image = imageOf(data);
  if (image) return [image];
  const text: Block[] = plain ? [{ kind: "text", source: shorten(plain) }] : [];
  // The diagram of an estimator of scikit-learn needs its styles.
  if (plain && html.includes("sk-text-repr-fallback")) return text;
  if (weightOf({ kind: "html", source: html }) > PAGE_CHARS)
    return [...text, { kind: "note", source: "The HTML of this output is too large." }];
  const needsScripts = /<(script|iframe)\b/i.test(html) || Object.keys(data).some((it) => /javascript|vnd\./.test(it));
  const shown: Block[] = html ? [{ kind: "html", source: html }] : markdown ? [ofMarkdown(markdown)] : text;
  if (needsScripts && !/<table\b/i.test(html))
    return [...shown, { kind: "note", source: "This output needs scripts, which do not run here." }];
  const types = Object.keys(data).join(", ");
  return shown.length > 0 || !types ? shown : [{ kind: "note", source: shorten(`No preview for ${types}.`) }];
}

function imageOf(data: Record<string, unknown>): Extract<Block, { kind: "image" }> | undefined {
  const type = IMAGES.find((it) => textOf(data[it]));
  if (!type) return undefined;
  const text = textOf(data[type]);
  // Only SVG is stored as plain text.
  const source = text.includes("<")
    ? btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""))
    : text;
  return { kind: "image", source, type };
}

/** Formulas stay as they are written, so that their `_` and `*` do not become emphasis. */
function ofMarkdown(source: string, attachments?: unknown): Block {
  if (source.length > PAGE_CHARS) return { kind: "text", source: shorten(source) };
  const { text, math } = removeMath(source);
  const html = marked.parse(text, {
    async: false,
    walkTokens: (token) => {
      if (token.type !== "image" || !isObject(attachments)) return;
      const attached = attachments[String(token.href).replace(/^attachment:/, "")];
      const image = isObject(attached) ? imageOf(attached) : undefined;
      if (image) token.href = `data:${image.type};base64,${image.source.replace(/\s/g, "")}`;
    },
  });
  const block: Block = { kind: "markdown", source: replaceMath(html, math) };
  return weightOf(block) > PAGE_CHARS ? { kind: "text", source: shorten(source) } : block;
}

/** Keeps the beginning and the end of a long text, and the beginning of a long line. */
function shorten(text: string): string {
  const [half, omitted] = [MAX_TEXT_CHARS / 2, text.length - MAX_TEXT_CHARS];
  const kept =
    omitted > 0
      ? `${text.slice(0, half)}\n… ${formatCount(omitted)} characters are not shown …\n${text.slice(-half)}`
      : text;
  return kept
    .trimEnd()
    .split("\n")
    .map((line) => (line.length > MAX_LINE_CHARS ? `${line.slice(0, MAX_LINE_CHARS)}…` : line))
    .join("\n");
}
