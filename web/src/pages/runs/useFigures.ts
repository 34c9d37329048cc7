import { type UseQueryResult, keepPreviousData, useQuery } from "@tanstack/react-query";
import { client, errorOf, problemOf } from "../../api/client";
import { queries } from "../../api/queries";
import type { RunSummary } from "../../api/schema";
import { type Experiment, figuresOf } from "./fields";

/** A browser has six connections to a server. The page needs some for other requests. */
const REQUESTS = 3;
/** The results of a run that has not ended are read again after this time. */
const REFRESH_MS = 15_000;

type Read = Pick<Experiment, "figures" | "logged">;

/** Reads the parameters, metrics and results of runs, by id. A run that has ended is read only once. */
export function useFigures(runs: RunSummary[]): UseQueryResult<Map<string, Read>> {
  return useQuery({
    queryKey: ["figures", runs.map(versionOf).join()],
    queryFn: ({ signal }) => readAll(runs, signal),
    placeholderData: keepPreviousData,
    refetchInterval: runs.some((run) => !run.finished_at) && REFRESH_MS,
    gcTime: 0,
  });
}

const versionOf = ({ id, state, retries }: RunSummary): string => `${id} ${state} ${retries}`;

async function readAll(runs: RunSummary[], signal: AbortSignal): Promise<Map<string, Read>> {
  const found = new Map<string, Read>();
  const waiting = runs.values();
  const work = async () => {
    for (const run of waiting) {
      signal.throwIfAborted();
      const figures = await queries.fetchQuery({
        queryKey: ["figures of a run", versionOf(run)],
        queryFn: () => readOne(run.id),
        staleTime: ({ state }) => (run.finished_at && !state.data?.logged?.missing ? "static" : REFRESH_MS / 2),
      });
      found.set(run.id, figures);
    }
  };
  await Promise.all(Array.from({ length: REQUESTS }, work));
  return found;
}

async function readOne(run: string): Promise<Read> {
  const { data, error } = await client.GET("/v1/runs/{run}", { params: { path: { run } } });
  if (data) {
    const scores = await client.GET("/v1/runs/{run}/scores", { params: { path: { run } } });
    const logged = scores.data ?? {
      settings: data.params,
      scores: [],
      omitted: [],
      missing: problemOf(scores.error).message,
    };
    return { figures: figuresOf({ params: logged.settings, steps: data.steps }), logged };
  }
  // A deleted or damaged run must not hide the figures of the others.
  if (["unavailable", "unauthorized"].includes(problemOf(error).code)) throw errorOf(error);
  return {};
}
