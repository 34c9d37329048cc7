import { client } from "../../api/client";
import { formatCount, formatPlural } from "../amounts";
import { Merged, type Stream } from "./merge";
import { screenOf } from "./terminal";

/** The output of one attempt. */
export interface LogId {
  task: string;
  stream: Stream | "both";
}

/** A part of a log. It begins at the start of a line. */
export interface LogPart {
  /** Position of the first byte, and of the byte after the last one. */
  start: number;
  end: number;
  /** The complete lines as the process wrote them, if later bytes can still change them. */
  text?: string;
  /** What the process wrote after them. */
  open?: string;
  lines: string[];
  /** The last line, while it has no end. */
  rest: string;
  /** Whether the log had no more bytes when it was read. */
  isLast: boolean;
}

export const countLines = (parts: LogPart[]) => parts.reduce((sum, part) => sum + part.lines.length, 0);

export interface Chunk {
  bytes: Uint8Array;
  /** The position after the last byte. */
  next: number;
  isLast: boolean;
  /** Number of bytes that the log lacks. A step can write faster than its agent sends. */
  missing: number;
}

export const PART_BYTES = 256 * 1024;
/** The API returns no more at once. */
const MAX_BYTES = 1024 * 1024;
/** Longer lines are cut. */
const MAX_CHARS = 2000;
export const NEWLINE = 10;
const RETURN = 13;

export const logUrl = ({ task, stream }: LogId) => `/v1/tasks/${encodeURIComponent(task)}/logs/${stream}`;

/** Only the newest merged log is kept. */
let newest: { task: string; merged: Merged } | undefined;

/** Returns both streams of a task as one log. */
export function mergedOf(task: string): Merged {
  const readPart = (stream: string, offset: number) => readStream({ task, stream }, offset, MAX_BYTES);
  if (newest?.task !== task) newest = { task, merged: new Merged(readPart) };
  return newest.merged;
}

async function read(log: LogId, offset: number, limit: number): Promise<Chunk> {
  if (log.stream !== "both") return readStream(log, offset, limit);
  const merged = mergedOf(log.task);
  if (offset + limit > merged.bytes.length) await merged.update();
  const bytes = merged.bytes.subarray(offset, offset + limit);
  return { bytes, next: offset + bytes.length, isLast: bytes.length < limit, missing: 0 };
}

async function readStream(log: { task: string; stream: string }, offset: number, limit: number): Promise<Chunk> {
  const { data, error, response } = await client.GET("/v1/tasks/{task}/logs/{stream}", {
    // The description of the API leaves out the stream `order`.
    params: { path: log as { task: string; stream: Stream }, query: { offset, limit } },
    parseAs: "arrayBuffer",
  });
  if (error) throw error;
  const bytes = new Uint8Array(data);
  const next = Number(response.headers.get("Meson-Next-Offset"));
  return { bytes, next, isLast: bytes.length < limit, missing: next - offset - bytes.length };
}

/** Shortens a line. `length` is its whole length, if `text` is only its start. */
function shorten(text: string, length = text.length): string {
  const rest = length - MAX_CHARS;
  return rest > 0 ? `${text.slice(0, MAX_CHARS)}… (${formatPlural(rest, "more character")})` : text;
}

const decode = (bytes: Uint8Array) => new TextDecoder().decode(bytes);

function show(text: string): Pick<LogPart, "lines" | "rest"> {
  const lines = screenOf(text).map((line) => shorten(line));
  return { rest: lines.pop()!, lines };
}

/** Joins two parts that follow each other. A progress bar in the second one can change the lines of the first one. */
export function join(first: LogPart, second: LogPart): LogPart {
  const { start } = first;
  if (first.text === undefined || second.text === undefined)
    return { ...second, start, text: undefined, lines: [...first.lines, ...second.lines] };
  const text = first.text + second.text;
  return { ...second, start, text, ...show(text + second.open) };
}

function linesOf(bytes: Uint8Array, missing = 0): string[] {
  const { lines, rest } = show(decode(bytes));
  const shown = rest ? [...lines, rest] : lines;
  if (missing > 0) shown.push(`… ${formatCount(missing)} bytes before this line were never received`);
  return shown;
}

/** Reads lines from a position on, which must be the start of a line. */
export async function readAfter(log: LogId, start: number): Promise<LogPart> {
  const { bytes, next, isLast, missing } = await read(log, start, PART_BYTES);
  if (missing > 0) return { start, end: next, lines: linesOf(bytes, missing), rest: "", isLast };
  const complete = bytes.lastIndexOf(NEWLINE) + 1;
  if (complete === 0 && !isLast) return readLongLine(log, start, await lineEnd(log, next));
  // The next part begins with the line that is not complete yet.
  const [text, open] = [decode(bytes.subarray(0, complete)), isLast ? decode(bytes.subarray(complete)) : ""];
  return { start, end: start + complete, text, open, ...show(text + open), isLast };
}

/** Reads the lines before a position. */
export async function readBefore(log: LogId, end: number): Promise<LogPart> {
  const from = Math.max(0, end - PART_BYTES);
  const chunk = await read(log, from, end - from);
  // If bytes are missing, the chunk contains some after `end` instead.
  const bytes = chunk.bytes.subarray(0, Math.max(0, chunk.bytes.length - (chunk.next - end)));
  if (bytes.length === 0 && from > 0) return { ...(await readBefore(log, from)), end };
  // The last byte ends the last line.
  const skipped = from === 0 ? 0 : bytes.subarray(0, -1).indexOf(NEWLINE) + 1;
  if (skipped === 0 && from > 0) return readLongLine(log, await lineStart(log, from), end);
  return {
    start: from + skipped,
    end,
    lines: linesOf(bytes.subarray(skipped), chunk.missing),
    rest: "",
    isLast: false,
  };
}

/** Reads the start of a line that is longer than a part. Of a progress bar, it reads the last state. */
async function readLongLine(log: LogId, start: number, end: number): Promise<LogPart> {
  const tail = (await read(log, end - MAX_CHARS, MAX_CHARS)).bytes;
  const bar = tail.subarray(0, -2).indexOf(RETURN);
  const lines =
    bar >= 0 ? linesOf(tail.subarray(bar)) : [shorten(decode((await read(log, start, MAX_CHARS)).bytes), end - start)];
  return { start, end, lines, rest: "", isLast: false };
}

async function lineEnd(log: LogId, offset: number): Promise<number> {
  const { bytes, next, isLast } = await read(log, offset, MAX_BYTES);
  const end = bytes.indexOf(NEWLINE) + 1;
  if (end > 0) return offset + end;
  return isLast ? next : lineEnd(log, next);
}

async function lineStart(log: LogId, offset: number): Promise<number> {
  const from = Math.max(0, offset - MAX_BYTES);
  const { bytes } = await read(log, from, offset - from);
  const start = bytes.lastIndexOf(NEWLINE) + 1;
  return start > 0 || from === 0 ? from + start : lineStart(log, from);
}

/** Finds the end of a log, with a few small requests even for a large one. */
export async function findEnd(log: LogId): Promise<number> {
  if (log.stream === "both") return (await read(log, 0, Infinity)).next;
  const isInside = async (offset: number) => !(await read(log, offset, 1)).isLast;
  let inside = 0;
  let outside = PART_BYTES;
  while (await isInside(outside)) [inside, outside] = [outside, outside * 4];
  while (outside - inside > PART_BYTES / 4) {
    const middle = Math.floor((inside + outside) / 2);
    if (await isInside(middle)) inside = middle;
    else outside = middle;
  }
  return (await read(log, inside, PART_BYTES)).next;
}
