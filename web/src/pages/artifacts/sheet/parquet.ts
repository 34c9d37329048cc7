// The format: https://parquet.apache.org/docs/file-format/
import { type FileMetaData, type SchemaTree, parquetMetadata, parquetSchema } from "hyparquet";
import { formatBytes } from "../../../parts/amounts";
import { type Read, hasMark } from "../source";
import { type Meaning, type Meanings, arrowFieldsOf, exactEndOf, meaningsOf } from "./meanings";
import { chunksOf, readValues } from "./pages";
import { arrangeColumns } from "./pandas";
import { ROWS, type Sheet, type SheetColumn, type Summary, type Wanted, cellOf, rangeOf, select } from "./sheet";

/** The length of the footer, and the mark. */
const END_BYTES = 8;
const MAX_FOOTER = 32 * 1024 * 1024;
/** A file with tiny groups of rows shows fewer rows. */
const MAX_GROUPS = 10;

/** Reads the first rows of some columns. Their summaries come from the footer, and describe all rows. */
export async function readParquet(read: Read, bytes: number, wanted: Wanted): Promise<Sheet> {
  const metadata = await readFooter(read, bytes);
  const root = parquetSchema(metadata);
  const fields = arrowFieldsOf(metadata);
  const all = arrangeColumns(metadata, root.children);
  const { indexes, ...counts } = select(all.length, (index) => all[index]!.name, wanted);
  const shown = metadata.row_groups.slice(0, MAX_GROUPS).reduce((sum, group) => sum + Number(group.num_rows), 0);
  const columns = await Promise.all(
    indexes.map(async (index) => {
      const column = all[index]!;
      if ("cells" in column) return { ...column, cells: column.cells.slice(0, shown) };
      const { name, stored } = column;
      return { name, ...(await columnOf(read, metadata, root, stored, meaningsOf(stored, fields))) };
    }),
  );
  const rowCount = Number(metadata.num_rows);
  return { ...counts, rowCount, summarized: rowCount, columns };
}

async function readFooter(read: Read, bytes: number): Promise<FileMetaData> {
  const end = await read(bytes - END_BYTES, bytes);
  if (hasMark(end, "PARE", 4)) throw new Error("it is encrypted");
  if (!hasMark(end, "PAR1", 4)) throw new Error("it does not end like a Parquet file, so it may be incomplete");
  const length = new DataView(end.buffer).getUint32(0, true) + END_BYTES;
  if (length > MAX_FOOTER && length < bytes) throw new Error(`its footer has ${formatBytes(length)}`);
  const footer = await read(bytes - length, bytes);
  try {
    return parquetMetadata(footer.buffer);
  } catch {
    throw new Error("its footer is damaged");
  }
}

async function columnOf(
  read: Read,
  file: FileMetaData,
  root: SchemaTree,
  column: SchemaTree,
  meanings: Meanings,
): Promise<Omit<SheetColumn, "name">> {
  const meaning = meanings.get(column.element);
  const type = meaning?.type ?? typeOf(column);
  const known = { type, isNumeric: /^(u?int|float|decimal|duration)/.test(type) };
  const values: unknown[] = [];
  try {
    for (const group of file.row_groups.slice(0, MAX_GROUPS)) {
      const rows = Math.min(Number(group.num_rows), ROWS - values.length);
      if (rows > 0) values.push(...(await readValues(read, root, column, group, rows, meanings)));
    }
  } catch (error) {
    // An error of the server concerns all columns.
    if (!(error instanceof Error)) throw error;
    return { ...known, cells: [], problem: error.message };
  }
  return { ...known, ...summaryOf(file, column, meaning), cells: values.map(cellOf) };
}

/** Leaves out each figure that one of the groups does not state. */
function summaryOf(file: FileMetaData, column: SchemaTree, meaning: Meaning | undefined): Summary {
  if (column.children.length > 0 || column.element.repetition_type === "REPEATED") return {};
  const groups = file.row_groups.map((group) => ({ rows: group.num_rows, ...chunksOf(group, column)[0]?.statistics }));
  const filled = groups.filter(({ rows, null_count }) => rows > (null_count ?? 0n));
  const ends = filled
    .flatMap((group) => [group.min_value ?? group.min, group.max_value ?? group.max])
    .map((end) => (meaning ? exactEndOf(end, column.element, meaning) : end));
  const hasCounts = groups.every(({ null_count }) => null_count !== undefined);
  return {
    range: ends.some((end) => end === undefined || Number.isNaN(end)) ? undefined : rangeOf(ends),
    missing: hasCounts ? groups.reduce((sum, group) => sum + Number(group.null_count), 0) : undefined,
  };
}

const PHYSICAL: Record<string, string> = {
  BOOLEAN: "bool",
  INT32: "int32",
  INT64: "int64",
  INT96: "timestamp",
  FLOAT: "float32",
  DOUBLE: "float64",
  BYTE_ARRAY: "bytes",
  FIXED_LEN_BYTE_ARRAY: "bytes",
};

/** Names a type as pandas and Arrow do. */
function typeOf({ element: { type, logical_type: logical, converted_type: converted } }: SchemaTree): string {
  if (logical?.type === "INTEGER") return `${logical.isSigned ? "" : "u"}int${logical.bitWidth}`;
  if (logical?.type === "TIMESTAMP") return logical.isAdjustedToUTC ? "timestamp, UTC" : "timestamp";
  const name = logical?.type ?? converted;
  if (name === "STRING" || name === "UTF8") return "text";
  return name?.toLowerCase().replace("_", "") ?? PHYSICAL[type ?? ""] ?? "struct";
}
