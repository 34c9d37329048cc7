/* eslint-disable no-control-regex -- Control characters are the subject of this file. */

/** Commands to a terminal, links and titles, and the characters that move the cursor. */
const CONTROLS = /\x1b\[([0-?]*)[ -/]*([@-~])|\x1b\][^\x07\x1b\n]*(?:\x07|\x1b\\)|\x1b[()]?[0-~]?|[\r\n\b\x07]/g;
const HAS_CONTROLS = /[\x1b\r\b\x07]/;
/** A command cannot move the cursor further to the right, or down. */
const MAX_MOVE = 1000;

/**
 * Returns the lines that a terminal shows for a text, without colors. Progress bars move the cursor back and write a line again.
 * The commands: https://invisible-island.net/xterm/ctlseqs/ctlseqs.html
 */
export function screenOf(text: string): string[] {
  if (!HAS_CONTROLS.test(text)) return text.split("\n");
  const lines = [""];
  let [row, column, at] = [0, 0, 0];
  const write = (part: string) => {
    if (!part) return;
    const line = lines[row]!.padEnd(column);
    lines[row] = line.slice(0, column) + part + line.slice(column + part.length);
    column += part.length;
  };
  for (const { 0: control, 1: argument, 2: command, index } of text.matchAll(CONTROLS)) {
    write(text.slice(at, index));
    at = index + control.length;
    const count = Math.min(Number(argument) || 1, MAX_MOVE);
    if (control === "\n") lines[++row] ??= "";
    if (control === "\n" || control === "\r" || command === "E" || command === "F") column = 0;
    if (control === "\b" || command === "D") column = Math.max(0, column - count);
    if (command === "C") column = Math.max(column, Math.min(column + count, MAX_MOVE));
    if (command === "G") column = count - 1;
    if (command === "A" || command === "F") row = Math.max(0, row - count);
    if (command === "B" || command === "E") row = Math.min(lines.length - 1, row + count);
    if (command === "K") lines[row] = erased(lines[row]!, column, Number(argument));
    // A command that clears the whole screen is ignored, because a log keeps its past.
    if (command === "J" && !Number(argument)) lines.splice(row, Infinity, lines[row]!.slice(0, column));
  }
  write(text.slice(at));
  // A bar that was removed leaves blanks below the cursor.
  while (lines.length > row + 1 && !lines.at(-1)!.trim()) lines.pop();
  return lines.map((line) => line.trimEnd());
}

function erased(line: string, column: number, mode: number): string {
  if (mode === 0) return line.slice(0, column);
  return mode === 1 ? " ".repeat(column + 1) + line.slice(column + 1) : "";
}
