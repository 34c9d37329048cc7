import { type UseQueryResult, keepPreviousData, useQuery } from "@tanstack/react-query";
import { client, errorOf, problemOf } from "../../api/client";
import { queries } from "../../api/queries";
import type { RunSummary } from "../../api/schema";
import { type Figures, figuresOf } from "./fields";

/** A browser has six connections to a server. The page needs some for other requests. */
const REQUESTS = 3;
/** The results of a run that has not ended are read again after this time. */
const REFRESH_MS = 15_000;

/** Reads the parameters and results of runs, by id. A run that has ended is read only once. */
export function useFigures(runs: RunSummary[]): UseQueryResult<Map<string, Figures>> {
  return useQuery({
    queryKey: ["figures", runs.map(versionOf).join()],
    queryFn: ({ signal }) => readAll(runs, signal),
    placeholderData: keepPreviousData,
    refetchInterval: runs.some((run) => !run.finished_at) && REFRESH_MS,
    gcTime: 0,
  });
}

const versionOf = ({ id, state, retries }: RunSummary): string => `${id} ${state} ${retries}`;

async function readAll(runs: RunSummary[], signal: AbortSignal): Promise<Map<string, Figures>> {
  const found = new Map<string, Figures>();
  const waiting = runs.values();
  const work = async () => {
    for (const run of waiting) {
      signal.throwIfAborted();
      const figures = await queries.fetchQuery({
        queryKey: ["figures of a run", versionOf(run)],
        queryFn: () => readOne(run.id),
        staleTime: run.finished_at ? "static" : REFRESH_MS / 2,
      });
      found.set(run.id, figures);
    }
  };
  await Promise.all(Array.from({ length: REQUESTS }, work));
  return found;
}

async function readOne(run: string): Promise<Figures> {
  const { data, error } = await client.GET("/v1/runs/{run}", { params: { path: { run } } });
  if (data) return figuresOf(data);
  // A deleted or damaged run must not hide the figures of the others.
  if (["unavailable", "unauthorized"].includes(problemOf(error).code)) throw errorOf(error);
  return new Map();
}
