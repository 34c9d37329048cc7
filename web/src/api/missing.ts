import type { Middleware } from "openapi-fetch";
import { store } from "../parts/store";
import type { components } from "./schema";

type MissingShard = components["schemas"]["MissingShard"];

/** These lists fail without a shard, unless the request has `partial`. */
const LISTS = ["/v1/runs", "/v1/approvals", "/v1/artifacts"];

/** The shards that the last list of runs did not reach. */
export const missingShards = store<MissingShard[]>([]);

/** Lets pages show what the cluster has. A request with `partial: false` still gets all or nothing. */
export const partialLists: Middleware = {
  onRequest: ({ request, schemaPath }) => {
    const url = new URL(request.url);
    if (request.method !== "GET" || !LISTS.includes(schemaPath) || url.searchParams.has("partial")) return undefined;
    url.searchParams.set("partial", "true");
    return new Request(url, request);
  },
  onResponse: async ({ request, response, schemaPath }) => {
    if (request.method !== "GET" || !response.ok || !LISTS.includes(schemaPath)) return;
    const { missing = [] } = (await response.clone().json()) as { missing?: MissingShard[] };
    // Artifacts are in some of the shards only.
    if (missing.length > 0 || schemaPath !== "/v1/artifacts") missingShards.set(missing);
  },
};
