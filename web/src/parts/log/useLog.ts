import { useCallback, useEffect, useReducer, useRef, useState } from "react";
import type { LogMatch } from "../../api/schema";
import { type LogId, type LogPart, PART_BYTES, countLines, findEnd, join, readAfter, readBefore } from "./read";

/** The browser keeps about 2 MB of a log. */
const MAX_PARTS = 8;
const POLL_MS = 1000;

export interface Shown {
  parts: LogPart[];
  /** The number of the first line, from 1. `undefined`: unknown. */
  number?: number;
  /** The line to scroll to. A new object scrolls again. */
  line: { at: number | "end" };
}

type Change = Shown | { append: LogPart } | { prepend: LogPart };

const NOTHING: Shown = { parts: [], line: { at: "end" } };

function apply(shown: Shown, change: Change): Shown {
  if ("line" in change) return change;
  const { parts, number } = shown;
  if ("prepend" in change) {
    const { prepend } = change;
    if (prepend.end !== parts[0]?.start) return shown;
    const before = prepend.start === 0 ? 1 : number && number - prepend.lines.length;
    return { ...shown, parts: [prepend, ...parts].slice(0, MAX_PARTS), number: before };
  }
  const { append } = change;
  const last = parts.at(-1);
  if (!last || append.start !== last.end) return shown;
  if (append.end === last.end && append.open === last.open) return shown;
  if (append.end - last.start > PART_BYTES) {
    const kept = parts.slice(1 - MAX_PARTS);
    return { ...shown, parts: [...kept, append], number: number && number + countLines(parts) - countLines(kept) };
  }
  return { ...shown, parts: [...parts.slice(0, -1), join(last, append)] };
}

/** Keeps the part of a log that is on screen, and reads more in both directions. */
export function useLog({ task, stream }: LogId, live: boolean) {
  const [shown, dispatch] = useReducer(apply, NOTHING);
  const [error, setError] = useState<unknown>();
  const reading = useRef(false);
  const turn = useRef(0);

  /** Shows what `read` returns, unless something else was shown in the meantime. */
  const load = useCallback(async (read: () => Promise<Change>) => {
    const mine = ++turn.current;
    reading.current = true;
    try {
      const change = await read();
      if (mine !== turn.current) return;
      dispatch(change);
      setError(undefined);
    } catch (error) {
      if (mine === turn.current) setError(error);
    } finally {
      if (mine === turn.current) reading.current = false;
    }
  }, []);
  const extend = (read: () => Promise<Change>) => void (reading.current || load(read));

  const log = { task, stream };
  const [first, last] = [shown.parts[0], shown.parts.at(-1)];
  const showStart = () => load(async () => ({ parts: [await readAfter(log, 0)], number: 1, line: { at: 0 } }));
  const showMatch = ({ offset, line }: LogMatch) =>
    load(async () => {
      const before = offset > 0 ? [await readBefore(log, offset)] : [];
      const at = countLines(before);
      return { parts: [...before, await readAfter(log, offset)], number: line ? line - at : undefined, line: { at } };
    });
  const showEnd = () =>
    load(async () => {
      const start = await readAfter(log, 0);
      if (start.isLast) return { parts: [start], number: 1, line: { at: "end" } };
      const before = await readBefore(log, await findEnd(log));
      return { parts: [await readAfter(log, before.start)], line: { at: "end" } };
    });
  const showMore = () => last && extend(async () => ({ append: await readAfter(log, last.end) }));
  const showEarlier = () => first?.start && extend(async () => ({ prepend: await readBefore(log, first.start) }));

  useEffect(() => {
    dispatch(NOTHING);
    void showEnd();
  }, [task, stream]);

  const poll = useRef(showMore);
  poll.current = showMore;
  const wasLive = useRef(live);
  useEffect(() => {
    if (!live && wasLive.current) {
      // The process wrote its last lines after the last poll.
      const timer = setTimeout(() => poll.current(), POLL_MS);
      return () => clearTimeout(timer);
    }
    if (!live) return;
    wasLive.current = true;
    const timer = setInterval(() => !document.hidden && poll.current(), POLL_MS);
    return () => clearInterval(timer);
  }, [live]);

  return { shown, error, showStart, showEnd, showMatch, showMore, showEarlier };
}
