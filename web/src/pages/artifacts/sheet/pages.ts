// hyparquet reads whole chunks of columns, which can have gigabytes. This file gives it only their first pages.
import { decompress } from "fzstd";
import type { ColumnMetaData, Compressors, RowGroup, SchemaElement, SchemaTree } from "hyparquet";
import { decompressBrotli } from "hyparquet-compressors/src/brotli.js";
import { gunzip } from "hyparquet-compressors/src/gzip.js";
import { decompressLz4, decompressLz4Raw } from "hyparquet-compressors/src/lz4.js";
import { assembleColumn } from "hyparquet/src/assemble.js";
import { parquetHeader, readColumn } from "hyparquet/src/column.js";
import { DEFAULT_PARSERS as parsers } from "hyparquet/src/convert.js";
import { getTreePath, isFlatColumn } from "hyparquet/src/schema.js";
import type { Bytes, Read } from "../source";
import { type Meaning, type Meanings, exactOf } from "./meanings";

/** Enough for the header of a page, and for a small page after it. */
const AHEAD_BYTES = 64 * 1024;
const MAX_BYTES = 64 * 1024 * 1024;

const compressors: Compressors = {
  BROTLI: decompressBrotli,
  GZIP: (input, length) => gunzip(input, new Uint8Array(length)),
  LZ4: decompressLz4,
  // The library refuses an empty page.
  LZ4_RAW: (input, length) => (length === 0 ? new Uint8Array() : decompressLz4Raw(input, length)),
  ZSTD: (input) => decompress(input),
};

type Pages = ReturnType<typeof readColumn>;

/** Returns the chunks of a column in a group of rows. A nested column has one for each field. */
export const chunksOf = (group: RowGroup, column: SchemaTree): ColumnMetaData[] =>
  group.columns.flatMap(({ meta_data: chunk }) => (chunk?.path_in_schema[0] === column.element.name ? [chunk] : []));

/** Returns the first values of a column in a group, which has at least `rows` rows. */
export async function readValues(
  read: Read,
  root: SchemaTree,
  column: SchemaTree,
  group: RowGroup,
  rows: number,
  meanings: Meanings,
): Promise<unknown[]> {
  const fields = new Map<string, Pages>();
  for (const chunk of chunksOf(group, column)) {
    const schemaPath = getTreePath(root, chunk.path_in_schema);
    const pages = await readPages(read, chunk, schemaPath, rows, meanings);
    if (isFlatColumn(schemaPath))
      return pages.data.flatMap((page) => Array.from<unknown>(page.slice(0, rows))).slice(0, rows);
    fields.set(chunk.path_in_schema.join("."), pages);
  }
  return assembleColumn(column, fields, parsers, 0, rows) as unknown[];
}

/** hyparquet has no hook for decimals or integers. Its hook for dates gets each stored value unchanged. */
function conversionOf(element: SchemaElement, meaning: Meaning | undefined) {
  if (!meaning) return { element, parsers };
  return {
    element: { ...element, converted_type: "DATE" as const, logical_type: undefined },
    parsers: { ...parsers, dateFromDays: (stored: number | bigint | Uint8Array) => exactOf(stored, meaning) },
  };
}

async function readPages(
  read: Read,
  chunk: ColumnMetaData,
  schemaPath: SchemaTree[],
  rows: number,
  meanings: Meanings,
): Promise<Pages> {
  const start = Number(chunk.dictionary_page_offset || chunk.data_page_offset);
  const size = Number(chunk.total_compressed_size);
  const { element } = schemaPath.at(-1)!;
  const decoder = {
    ...chunk,
    pathInSchema: chunk.path_in_schema,
    schemaPath,
    compressors,
    ...conversionOf(element, meanings.get(element)),
  };
  const selection = { groupStart: 0, groupRows: rows, selectStart: 0, selectEnd: rows };
  let bytes: Bytes = new Uint8Array();
  const extend = async (end: number) => {
    if (Math.min(end, size) <= bytes.length) return;
    const more = await read(start + bytes.length, start + Math.min(end + AHEAD_BYTES, size));
    bytes = new Uint8Array(await new Blob([bytes, more]).arrayBuffer());
  };
  for (let end = 0; end < size;) {
    await extend(end + AHEAD_BYTES / 2);
    const reader = { view: new DataView(bytes.buffer), offset: end };
    const header = parquetHeader(reader);
    end = reader.offset + header.compressed_page_size;
    if (!(end >= reader.offset && end <= size)) throw new Error("a page is damaged");
    if (Math.max(end, header.uncompressed_page_size) > MAX_BYTES) throw new Error("its pages are too large");
    await extend(end);
    if (header.type === "DICTIONARY_PAGE") continue;
    const view = new DataView(bytes.buffer, 0, end);
    const pages = readColumn({ view, offset: 0 }, selection, { ...decoder, utf8: false });
    // The last list of a page can continue on the next page.
    const complete =
      pages.numRows === undefined
        ? pages.data.reduce((sum, page) => sum + page.length, 0)
        : pages.numRows - (end < size ? 1 : 0);
    if (complete >= rows) return pages;
  }
  throw new Error("it has fewer rows than the file states");
}
