import { isOutdated } from "../parts/dynamic";
import { api } from "./client";
import type { Definition } from "./schema";

const SOON_MS = 100;
const AFTER_ERROR_MS = 5000;

/** Reads the definition of a run. It can be large, so it is only read again if the page knows steps that it lacks. */
export function useDefinition(run: string) {
  const known = api.useQuery("get", "/v1/runs/{run}", { params: { path: { run } } }, { enabled: false }).data;
  const { data, error } = api.useQuery(
    "get",
    "/v1/runs/{run}/definition",
    { params: { path: { run } } },
    {
      staleTime: "static",
      refetchInterval: ({ state: { data, error } }) =>
        known && data && isOutdated(data as Definition, known.steps) && (error ? AFTER_ERROR_MS : SOON_MS),
    },
  );
  // TypeScript cannot compare the recursive type with the one that openapi-fetch derives.
  return { definition: data as Definition | undefined, error };
}
