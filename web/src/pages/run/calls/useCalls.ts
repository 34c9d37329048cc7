import { type UseQueryResult, keepPreviousData, useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { client, errorOf } from "../../../api/client";
import { readIterations } from "../../../api/iterations";
import type { IterationView } from "../../../api/schema";
import { before } from "../../step/place";
import { type Call, CallOrder, rangesOf } from "./order";

export const PAGE_CALLS = 12;
const PAGE_EVENTS = 1000;

/** `view` is missing if a retry has reset the call. */
export type CallRow = Call & { view?: IterationView };

export interface CallPage {
  /** From 1. A request beyond the end gets the last page. */
  page: number;
  rows: CallRow[];
  /** The number of calls in the events that were read. */
  known: number;
  /** Whether these were all events. */
  isComplete: boolean;
}

/** Reads a page of calls. It reads each event of the run once, and only up to this page. `run` must not change. */
export function useCalls(run: string, wanted: number, onlyFailed: boolean): UseQueryResult<CallPage> {
  const [order] = useState(() => new CallOrder());
  return useQuery({
    // The event stream refreshes queries with a key of this shape.
    queryKey: ["get", "calls", { params: { path: { run } } }, wanted, onlyFailed],
    placeholderData: keepPreviousData,
    queryFn: async ({ signal }) => {
      let isComplete = false;
      // Any later event can end a failure.
      while (!isComplete && (onlyFailed || order.list(false).length <= wanted * PAGE_CALLS)) {
        const params = { path: { run }, query: { after: order.seq, limit: PAGE_EVENTS } };
        const { data, error } = await client.GET("/v1/runs/{run}/events", { params, signal });
        if (!data) throw errorOf(error);
        order.add(data);
        isComplete = data.length < PAGE_EVENTS;
      }
      const calls = order.list(onlyFailed);
      const page = Math.min(wanted, Math.ceil(calls.length / PAGE_CALLS) || 1);
      const ranges = rangesOf(calls.slice((page - 1) * PAGE_CALLS, page * PAGE_CALLS));
      const rows = await Promise.all(ranges.map((range) => readRange(run, range, signal)));
      return { page, rows: rows.flat().sort((a, b) => a.number - b.number), known: calls.length, isComplete };
    },
  });
}

async function readRange(run: string, calls: Call[], signal: AbortSignal): Promise<CallRow[]> {
  const { step, iteration } = calls[0]!;
  const items = await readIterations(run, step, { after: before(iteration), limit: calls.length }, signal);
  return calls.map((call) => ({ ...call, view: items.find((it) => it.iteration === call.iteration) }));
}
