import type { FileMetaData, SchemaTree } from "hyparquet";
import { ROWS, type SheetColumn, cellOf, rangeOf } from "./sheet";

/** A column of the file, or a complete one that the footer describes. */
type Named = { name: string; stored: SchemaTree } | SheetColumn;

/** Returns the columns in the order in which pandas shows them, with the labels of the rows first. */
export function arrangeColumns(file: FileMetaData, columns: SchemaTree[]): Named[] {
  const named = columns.map((stored) => ({ name: stored.element.name, stored }));
  const levels = indexOf(file);
  if (levels.length === 0) return named;
  const labels = levels.flatMap((level, i): Named[] => {
    if (typeof level !== "string") return rangeIndexOf(level, Number(file.num_rows));
    const name = level.replace(/^__index_level_\d+__$/, levels.length > 1 ? `(index ${i})` : "(index)");
    return named.filter((column) => column.name === level).map((column) => ({ ...column, name }));
  });
  const values = named.filter(({ name }) => !levels.includes(name));
  // The Python SDK stores an unnamed Series in this form.
  if (values.length === 1 && values[0]?.name === "None") return [...labels, { ...values[0], name: "(value)" }];
  return [...labels, ...values];
}

function indexOf(file: FileMetaData): unknown[] {
  const note = file.key_value_metadata?.find(({ key }) => key === "pandas")?.value;
  try {
    const { index_columns: levels } = JSON.parse(note ?? "{}") as { index_columns?: unknown };
    return Array.isArray(levels) ? levels : [];
  } catch {
    return [];
  }
}

/** Returns labels with equal distances, such as years, unless they only count the rows. pandas stores only their range. */
function rangeIndexOf(level: unknown, rows: number): SheetColumn[] {
  const { name, start, stop, step } = (level ?? {}) as { name?: unknown; start: number; stop: number; step: number };
  // A program that filters or joins tables can leave an outdated range.
  if (![start, stop, step].every(Number.isSafeInteger) || Math.ceil((stop - start) / step) !== rows) return [];
  const isNamed = typeof name === "string";
  if (!isNamed && start === 0 && step === 1) return [];
  const cells = Array.from({ length: Math.min(rows, ROWS) }, (_, row) => cellOf(start + row * step));
  const range = rows > 0 ? rangeOf([start, start + (rows - 1) * step]) : undefined;
  return [{ name: isNamed ? name : "(index)", type: "int64", isNumeric: true, range, cells }];
}
