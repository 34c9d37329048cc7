import { type Cell, type Sheet, type SheetColumn, type Wanted, cellOf, keepsDigits, rangeOf, select } from "./sheet";

const MAX_ROWS = 1000;
/** Longer integers, and those with a leading zero, are ids. */
const INTEGER = /^-?(0|[1-9]\d{0,14})$/;
const FRACTION = /^-?(\d+\.\d*|\.\d+|\d+(?=e))(e[-+]?\d+)?$/i;
const MISSING = new Set(["", "NA", "NaN", "nan"]);

/** Makes a sheet of the rows of a text. The first row has the names. */
export function sheetOfRows([names = [], ...rows]: string[][], isCut: boolean, wanted: Wanted): Sheet {
  const { indexes, ...counts } = select(names.length, (index) => names[index]!, wanted);
  const columns = indexes.map((index) =>
    columnOf(
      names[index]!,
      rows.map((row) => row[index] ?? ""),
    ),
  );
  return { ...counts, rowCount: isCut ? undefined : rows.length, summarized: rows.length, columns };
}

function columnOf(name: string, texts: string[]): SheetColumn {
  const present = texts.filter((text) => !MISSING.has(text));
  const isNumeric = present.length > 0 && present.every((text) => INTEGER.test(text) || FRACTION.test(text));
  const isMissing = (text: string) => (isNumeric ? MISSING.has(text) : text === "");
  const cell = (text: string): Cell => {
    if (isMissing(text)) return null;
    // A short number stays as it is written, with its zeros.
    return cellOf(isNumeric && !keepsDigits(text) ? Number(text) : text);
  };
  return {
    name,
    type: !isNumeric ? "text" : present.every((text) => INTEGER.test(text)) ? "integer" : "number",
    isNumeric,
    range: isNumeric ? rangeOf(present.map(Number)) : undefined,
    missing: texts.filter(isMissing).length,
    cells: texts.slice(0, MAX_ROWS).map(cell),
  };
}
