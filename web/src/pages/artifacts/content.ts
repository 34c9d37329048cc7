import { indented } from "../../api/numbers";
import { queryOptions } from "@tanstack/react-query";
import type { Listing } from "../../parts/diff/tar";
import { isNotebook } from "../../parts/notebook/file";
import { type Beginning, decodeText, decompress } from "./decodeText";
import { type Table, findHeader } from "./findHeader";
import { listFolder } from "./listFolder";
import { parseTable } from "./parseTable";
import { type Bytes, type Source, hasMark, readerOf } from "./source";

const MAX_TEXT = 256 * 1024;
/** Enough for some rows of a table with thousands of columns. */
const FIRST_BYTES = 1024 * 1024;
const MAX_IMAGE = 16 * 1024 * 1024;

export type Content =
  | { kind: "image"; blob: Blob }
  | { kind: "number"; value: number }
  | ({ kind: "table"; isCut: boolean } & Table)
  | { kind: "parquet" | "array" }
  | { kind: "notebook" }
  | { kind: "text"; text: string; isCut: boolean }
  | ({ kind: "folder" } & Listing)
  | { kind: "unknown"; reason: string };

const UNKNOWN: Content = { kind: "unknown", reason: "This format has no preview." };

/** Reads as much of a file as a page can show. */
export function contentOf(source: Source) {
  return queryOptions({
    queryKey: ["content", source.digest, source.start, source.name],
    queryFn: ({ signal }) => readContent(source, signal),
    staleTime: "static",
  });
}

async function readContent(source: Source, signal: AbortSignal): Promise<Content> {
  const read = readerOf(source, signal);
  if (source.directory) return { kind: "folder", ...(await listFolder(read)) };
  if (isNotebook(source.name)) return { kind: "notebook" };
  const bytes = await read(0, FIRST_BYTES);
  if (/\.parquet$/i.test(source.name) || hasMark(bytes, "PAR1\x15")) return { kind: "parquet" };
  if (hasMark(bytes, "\x93NUMPY")) return { kind: "array" };
  const type = imageType(bytes);
  if (!type) return parseText(source.name, { bytes, isCut: bytes.length < source.bytes });
  if (source.bytes > MAX_IMAGE) return { kind: "unknown", reason: "This picture is too large for a preview." };
  return { kind: "image", blob: new Blob([bytes, await read(bytes.length, source.bytes)], { type }) };
}

export const SVG = "image/svg+xml";

function imageType(bytes: Bytes): string | undefined {
  if (hasMark(bytes, "\x89PNG")) return "image/png";
  if (hasMark(bytes, "\xff\xd8\xff")) return "image/jpeg";
  if (hasMark(bytes, "GIF87a") || hasMark(bytes, "GIF89a")) return "image/gif";
  if (hasMark(bytes, "RIFF") && hasMark(bytes, "WEBP", 8)) return "image/webp";
  // The first element follows the declaration, the type of the document, and comments.
  const start = new TextDecoder().decode(bytes.subarray(0, 2048)).trimStart();
  return start.startsWith("<") && /<(\w+)/.exec(start)?.[1] === "svg" ? SVG : undefined;
}

export async function parseText(name: string, file: Beginning): Promise<Content> {
  if (/\.(bz2|xz)$/i.test(name))
    return { kind: "unknown", reason: "This compression has no preview. Use gzip or zstd." };
  const isNamed = /\.[ct]sv(\.(gz|gzip|zstd?|zip))?$/i.test(name);
  const { bytes, isCut } = await decompress(file, name, FIRST_BYTES);
  const decoded = decodeText({ bytes, isCut }, isNamed);
  if (!decoded) return UNKNOWN;
  let { text } = decoded;
  try {
    const value: unknown = JSON.parse(text);
    if (typeof value === "number" && String(value) === text.trim()) return { kind: "number", value };
    text = indented(text);
  } catch {
    const rows = isNamed || !name.includes(".") ? parseTable(text, { isCut, isNamed }) : undefined;
    if (rows) {
      const table = findHeader(rows);
      if (decoded.note) table.notes.unshift(decoded.note);
      return { kind: "table", ...table, isCut };
    }
  }
  return { kind: "text", text: text.slice(0, MAX_TEXT), isCut: isCut || text.length > MAX_TEXT };
}
