import type { UseQueryResult } from "@tanstack/react-query";
import { api } from "../../api/client";
import type { AliasView, ErrorBody } from "../../api/schema";

/** A move of an alias causes no event. */
const REFRESH_MS = 5000;

/** Reads the aliases of all artifacts. */
export function useAliases(): UseQueryResult<AliasView[], ErrorBody> {
  return api.useQuery("get", "/v1/aliases", {}, { refetchInterval: REFRESH_MS });
}
