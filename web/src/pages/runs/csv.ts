import { formatValue } from "../../parts/Json";
import { digitsOf } from "../../parts/values";

/** Spreadsheets run a cell that begins like this: https://owasp.org/www-community/attacks/CSV_Injection */
const FORMULA = /^\s*[=+\-@＝＋－＠]|^[\t\r\n]/;

/** Formats rows as CSV. Numbers keep all digits. A text that looks like a formula gets an apostrophe before it. */
export function formatCsv(rows: unknown[][]): string {
  return rows.map((row) => `${row.map(formatCell).join(",")}\r\n`).join("");
}

function formatCell(value: unknown): string {
  if (value === undefined) return "";
  if (typeof value === "number") return String(value);
  if (digitsOf(value)) return formatValue(value);
  const text = formatValue(value);
  return `"${FORMULA.test(text) ? "'" : ""}${text.replaceAll('"', '""')}"`;
}
