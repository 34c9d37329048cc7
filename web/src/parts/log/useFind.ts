import { useRef, useState } from "react";
import { client, problemOf } from "../../api/client";
import type { LogMatch, LogMatches } from "../../api/schema";
import type { Stream } from "./merge";
import { type LogId, NEWLINE, mergedOf } from "./read";
import { screenOf } from "./terminal";

/** What to find: a text, or errors of common programs. */
export type Wanted = { text: string } | { errors: true };

/** Searches a log on the coordinator. The same search again finds the next line, and starts again after the last one. */
export function useFind({ task, stream }: LogId, show: (match: LogMatch) => Promise<void>) {
  const [status, setStatus] = useState("");
  const search = useRef(new AbortController());
  const previous = useRef({ name: "", offset: 0, line: 1 as number | undefined });

  const findLine = async (wanted: Wanted) => {
    search.current.abort();
    search.current = new AbortController();
    const { signal } = search.current;
    const name = JSON.stringify([task, stream, wanted]);
    let { offset, line } = previous.current.name === name ? previous.current : { offset: 0, line: 1 };
    let isRepeated = offset === 0;
    setStatus("searching…");
    try {
      for (;;) {
        const query = { ...wanted, offset, line };
        const data = await (stream === "both" ? findInBoth(task, query, signal) : find(task, stream, query, signal));
        [offset, line] = [data.next_offset, data.next_line ?? undefined];
        const [match] = data.matches;
        if (match) {
          previous.current = { name, offset, line };
          setStatus("");
          return await show(match);
        }
        if (data.ended && isRepeated) return setStatus("not found");
        if (data.ended) [offset, line, isRepeated] = [0, 1, true];
      }
    } catch (error) {
      if (!signal.aborted) setStatus(problemOf(error).message);
    }
  };
  return { status, findLine };
}

type Query = Wanted & { offset: number; line?: number };

async function find(task: string, stream: Stream, query: Query, signal: AbortSignal): Promise<LogMatches> {
  const { data, error } = await client.GET("/v1/tasks/{task}/logs/{stream}/search", {
    params: { path: { task, stream }, query: { ...query, limit: 1 } },
    signal,
  });
  if (error) throw error;
  return data;
}

/** Searches each stream, and returns the earlier match with its place in the merged log. */
async function findInBoth(task: string, query: Query, signal: AbortSignal): Promise<LogMatches> {
  const merged = mergedOf(task);
  await merged.update();
  const first = async (stream: Stream) => {
    for (let offset = merged.offsetAt(stream, query.offset); ;) {
      const { matches, ended, next_offset } = await find(task, stream, { ...query, offset, line: undefined }, signal);
      if (matches[0]) return merged.positionOf(stream, matches[0].offset) ?? Infinity;
      if (ended) return Infinity;
      offset = next_offset;
    }
  };
  const position = Math.min(...(await Promise.all([first("stdout"), first("stderr")])));
  const { bytes } = merged;
  if (position === Infinity) return { matches: [], ended: true, next_offset: bytes.length };
  const offset = bytes.subarray(0, position).lastIndexOf(NEWLINE) + 1;
  const line = screenOf(new TextDecoder().decode(bytes.subarray(0, offset))).length;
  const next_offset = bytes.indexOf(NEWLINE, position) + 1 || bytes.length;
  return { matches: [{ offset, line, column: 0, text: "" }], ended: false, next_offset };
}
