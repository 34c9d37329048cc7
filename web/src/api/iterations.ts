import type { UseQueryResult } from "@tanstack/react-query";
import { api, client, errorOf } from "./client";
import type { IterationPage, IterationView, operations } from "./schema";

const PATH = "/v1/runs/{run}/steps/{step}/iterations";
type Query = operations["get_run_step_iterations"]["parameters"]["query"];

/** Reads one page of the iterations of a step, and follows its changes. */
export function useIterations(
  run: string,
  step: string,
  query: Query,
  enabled = true,
): UseQueryResult<IterationPage, unknown> {
  return api.useQuery("get", PATH, { params: { path: { run, step }, query } }, { enabled });
}

/** Reads one page of the iterations of a step, without the cache. */
export async function readIterations(
  run: string,
  step: string,
  query: Query,
  signal?: AbortSignal,
): Promise<IterationView[]> {
  const { data, error } = await client.GET(PATH, { params: { path: { run, step }, query }, signal });
  if (!data) throw errorOf(error);
  return data.items;
}
