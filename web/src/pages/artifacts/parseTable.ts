interface Options {
  /** The text is only the beginning, so its last row may be incomplete. */
  isCut?: boolean;
  /** The name of the file says that it is a table. */
  isNamed?: boolean;
}

/** The content of a quoted field, and the escaped characters in it. */
type Quotes = [content: string, escaped: RegExp];

const DOUBLED: Quotes = ['[^"]*(?:""[^"]*)*', /"(")/g];
/** As Spark writes them. */
const BACKSLASH: Quotes = [String.raw`[^"\\]*(?:\\[^][^"\\]*)*`, /\\(["\\])/g];
const NONE: Quotes = ["(?!)", /(?!)/g];
const SAMPLE_LINES = 200;

/** Reads comma or tab separated values, with quotes. Returns nothing if the text is no table. */
export function parseTable(text: string, { isCut, isNamed }: Options = {}): string[][] | undefined {
  const stated = /^"?sep=([,;\t|:])"?[,;]*(\r\n?|\n)/i.exec(text);
  const body = text.slice(stated?.[0].length);
  const separator = stated?.[1] ?? separatorOf(body, isNamed ? "\t;,|" : "\t,");
  let best = readRows(body, separator, DOUBLED, isCut);
  if (best.misplaced > 0 && body.includes('\\"')) {
    const other = readRows(body, separator, BACKSLASH, isCut);
    if (other.misplaced < best.misplaced) best = other;
  }
  if (best.misplaced > 0 && separator === "\t") {
    const other = readRows(body, separator, NONE, isCut);
    if (isRegular(other.rows)) best = { ...other, misplaced: 0 };
  }
  const { rows, misplaced } = best;
  if (isNamed) return rows.length > 0 ? rows : undefined;
  return rows.length > 1 && misplaced < Infinity && isRegular(rows) ? rows : undefined;
}

const isRegular = (rows: string[][]) => rows.every((row) => row.length > 1 && row.length === rows[0]!.length);

/** Returns the separator that gives the most lines the same number of cells. In a tie, the first one wins. */
function separatorOf(text: string, separators: string): string {
  const unquoted = text.replace(/(^|[,;\t| ])"[^"]*(?:""[^"]*)*"/gm, '$1"');
  const all = unquoted.split(/[\r\n]+/).filter(Boolean);
  const plain = all.filter((line) => !line.startsWith("#"));
  const lines = (plain.length > 0 ? plain : all).slice(0, SAMPLE_LINES);
  let [best, most] = [",", 0];
  for (const separator of separators) {
    const counts = lines.map((line) => line.split(separator).length).filter((count) => count > 1);
    const isUsual = 2 * counts.length > lines.length || lines[0]?.includes(separator);
    const equal = Math.max(0, ...counts.map((count) => counts.filter((other) => other === count).length));
    if (isUsual && equal > most) [best, most] = [separator, equal];
  }
  return best;
}

/** A cell with a misplaced quote stays as it is written. A quote that is never closed counts as `Infinity`. */
function readRows(text: string, separator: string, [content, escaped]: Quotes, isCut = false) {
  const rows: string[][] = [];
  let row: string[] = [];
  let misplaced = 0;
  // One cell with the separator or the end of the line after it.
  const cell = new RegExp(`(?: *"(${content})"|([^${separator}\\r\\n]*))([${separator}]|\\r\\n?|\\n|$)`, "y");
  const unclosed = new RegExp(`"${content}\\\\?$`, "y");
  while (cell.lastIndex < text.length || row.length > 0) {
    unclosed.lastIndex = cell.lastIndex;
    const [, quoted, plain = "", end] = cell.exec(text)!;
    const isOpen = plain.startsWith('"') && unclosed.test(text);
    if (plain.includes('"')) misplaced += isOpen && !isCut ? Infinity : 1;
    if (isCut && (isOpen || !end)) break;
    row.push(quoted?.replace(escaped, "$1") ?? plain);
    if (end === separator) continue;
    rows.push(row);
    row = [];
  }
  // An empty line is a row only in a table with one column.
  const hasSeveral = rows.some((row) => row.length > 1);
  return { rows: hasSeveral ? rows.filter((row) => row.length > 1 || row[0]!.trim()) : rows, misplaced };
}
