import { type UseQueryOptions, type UseQueryResult, keepPreviousData, useQuery } from "@tanstack/react-query";
import { api } from "../../api/client";
import type { ErrorBody, RunCurves } from "../../api/schema";

/** Metrics cause no events of the run, so the page asks for them. */
const REFRESH_MS = 2000;
/** The server returns the curves of at most this many steps and iterations. */
export const MAX_CURVES = 100;

interface Query {
  step?: string;
  /** Like `0,7,12`. An empty item selects the steps outside of loops. */
  iterations?: string;
  name?: string;
  limit?: number;
}

type Key = readonly ["get", "/v1/runs/{run}/curves", { params: { path: { run: string }; query?: Query } }];

/** Returns the options of a query for curves. While they are live, it is repeated. */
export function curvesOf(
  run: string,
  query: Query,
  isLive: boolean,
): UseQueryOptions<RunCurves, ErrorBody, RunCurves, Key> {
  const params = { path: { run }, query };
  return api.queryOptions("get", "/v1/runs/{run}/curves", { params }, { refetchInterval: isLive && REFRESH_MS });
}

/** Reads one metric of some iterations. The old curves stay until those of another choice have arrived. */
export function useLoopCurves(
  run: string,
  step: string,
  name: string,
  iterations: string[],
  isLive: boolean,
): UseQueryResult<RunCurves, ErrorBody> {
  // The same iterations in another order are the same query.
  const query = { step, name, iterations: iterations.toSorted().join(",") };
  const enabled = iterations.length > 0 && name !== "";
  return useQuery({ ...curvesOf(run, query, isLive), enabled, placeholderData: keepPreviousData });
}

/** Selects each step outside of loops, and the first iteration of each other step: this finds the steps with metrics. */
export const FIRST_OF_EACH_STEP: Query = { iterations: ",0,0-0,0-0-0" };
