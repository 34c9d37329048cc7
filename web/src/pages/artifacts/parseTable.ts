interface Options {
  /** The text is only the beginning, so its last row may be incomplete. */
  isCut?: boolean;
  /** The name of the file says that it is a table. */
  isNamed?: boolean;
}

/** Reads comma or tab separated values, with quotes. Returns nothing if the text is no table. */
export function parseTable(text: string, { isCut, isNamed }: Options = {}): string[][] | undefined {
  const head = text.split("\n", 1)[0]!;
  const separator = ["\t", ",", ...(isNamed ? [";"] : [])].find((char) => head.includes(char)) ?? ",";
  const rows: string[][] = [];
  let row: string[] = [];
  // One cell with the separator or the end of the line after it. A quote inside of quotes is doubled.
  const cell = new RegExp(`(?:"((?:[^"]|"")*)"|([^"${separator}\\r\\n]*))(${separator}|\\r?\\n|$)`, "y");
  while (cell.lastIndex < text.length || row.length > 0) {
    const match = cell.exec(text);
    if (isCut && !match?.[3]) break;
    if (!match) return undefined;
    const [, quoted, plain, end] = match;
    row.push(quoted === undefined ? plain! : quoted.replaceAll('""', '"'));
    if (end === separator) continue;
    // An empty line is a row only in a table with one column.
    if (row.length > 1 || plain !== "" || rows[0]?.length === 1) rows.push(row);
    row = [];
  }
  const width = rows[0]?.length ?? 0;
  const isTable = rows.length > 1 && (width > 1 || isNamed) && rows.every((row) => row.length === width);
  return isTable ? rows : undefined;
}
