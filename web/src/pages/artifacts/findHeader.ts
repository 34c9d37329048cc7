const VALUE = /^\s*([-+$€£.]{0,2}\d|(true|false)$)/i;
const MISSING = /^\s*(|-|\?|n\/?a|nan|null|none|\\N)\s*$/i;
const SAMPLE_ROWS = 200;

export interface Table {
  /** The titles and comments above the table. */
  notes: string[];
  /** The first row has the names of all columns. Other rows can be shorter. */
  rows: string[][];
}

/** Spreadsheets fill each line with empty cells, which do not count. */
const lengthOf = (row: string[]) => row.map(Boolean).lastIndexOf(true) + 1;
const isComment = (row: string[] | undefined) => Boolean(row?.[0]?.startsWith("#"));
const isWord = (cell = "") => !VALUE.test(cell) && !MISSING.test(cell);

/** Separates titles and comments from a table. If the first row looks like data, the columns get numbers as names. */
export function findHeader(all: string[][]): Table {
  const plain = all.filter((row) => lengthOf(row) > 0 && !isComment(row)).slice(0, SAMPLE_ROWS);
  const sample = plain.length > 1 ? plain : all.slice(0, SAMPLE_ROWS);
  const data = sample.slice(sample.length >> 1);
  const length = data.map(lengthOf).sort((a, b) => a - b)[data.length >> 1] ?? 0;
  const typed = [...Array(length).keys()].filter(
    (at) => 2 * data.filter((row) => VALUE.test(row[at] ?? "")).length > data.length,
  );
  const isData = (row: string[]) =>
    typed.length > 0 && !typed.some((at) => isWord(row[at])) && !(isSeries(row) && !data.some(isSeries));
  const isTitle = (row: string[]) => lengthOf(row) <= Math.min(2, length / 2);
  let start = Math.max(0, all.indexOf(sample.find((row) => !isTitle(row)) ?? []));
  // NumPy writes the names as a comment.
  if (isComment(all[start - 1]) && all[start - 1]!.length === length && isData(all[start]!)) start--;
  const rows = all.slice(start);
  const names = isData(rows[0] ?? []) ? [] : (rows.shift() ?? []);
  const width = rows.reduce((most, row) => Math.max(most, row.length), names.length);
  // R has no name for its column of row names.
  const lacksFirst = names.length > 0 && names.length === width - 1 && rows.every((row) => lengthOf(row) === width);
  return {
    notes: all.slice(0, start).flatMap((row) => row.filter(Boolean).join(", ") || []),
    rows: [Array.from({ length: width }, (_, at) => names[lacksFirst ? at - 1 : at] ?? `(column ${at + 1})`), ...rows],
  };
}

/** Returns whether the values of a row are years, or the default names of pandas. */
function isSeries(row: string[]): boolean {
  const values = row.filter((cell) => VALUE.test(cell));
  const areYears = values.every((cell) => /^(19|20)\d\d/.test(cell));
  return values.length > 0 && (areYears || values.every((cell, at) => cell === String(at)));
}
