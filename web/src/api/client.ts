import createFetchClient from "openapi-fetch";
import createQueryClient from "openapi-react-query";
import { partialLists } from "./missing";
import { longIntegers } from "./numbers";
import type { ErrorBody, ErrorDetail, paths } from "./schema";

/** Sends requests. Use it for reads without a cache, such as logs. */
export const client = createFetchClient<paths>({
  querySerializer: (query) => {
    const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== null && value !== "");
    return new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString();
  },
});

const unavailable: ErrorDetail = {
  code: "unavailable",
  message: "the coordinator does not answer",
  remedy: "Meson tries again as soon as it is connected",
};

client.use(partialLists, longIntegers);

// Without the parameter, a definition has format 1, which lacks the typed fields.
const WITH_DEFINITION = ["/v1/runs/{run}/definition", "/v1/workflows/{workflow}/versions/{version}"];
client.use({
  onRequest: ({ request, schemaPath }) =>
    WITH_DEFINITION.includes(schemaPath) ? new Request(`${request.url}?format=2`, request) : undefined,
});

// A proxy in between has errors of its own.
client.use({
  onResponse: ({ response }) => {
    const isFromMeson = response.ok || response.headers.get("Content-Type")?.startsWith("application/json");
    return isFromMeson ? undefined : Response.json({ error: unavailable }, { status: response.status });
  },
});

/** Hooks for all requests: `api.useQuery("get", "/v1/runs/{run}", { params: { path: { run } } })`. */
export const api = createQueryClient(client);

/** Options for `api.useInfiniteQuery` on lists with `next` and `after`. */
export const pages = {
  pageParamName: "after",
  initialPageParam: "",
  getNextPageParam: (page: { next?: string | null }) => page.next,
};

interface Page<Item> {
  items: Item[];
  next?: string | null;
}

/** Reads all pages of a list. A limit on their number protects the browser from endless lists. */
export async function readPages<Item>(
  read: (after: string | undefined) => Promise<{ data?: Page<Item>; error?: unknown }>,
  most = Infinity,
): Promise<Item[]> {
  const items: Item[] = [];
  let after: string | undefined;
  for (let count = 0; count < most; count++) {
    const { data, error } = await read(after);
    if (!data) throw error;
    items.push(...data.items);
    if (!data.next) break;
    after = data.next;
  }
  return items;
}

/** Makes an error of a response, from which `problemOf` returns the details. */
export const errorOf = (body: ErrorBody): Error => Object.assign(new Error(body.error.message), body);

/** Returns the details of anything that a request can throw. */
export function problemOf(error: unknown): ErrorDetail {
  if (typeof error === "object" && error !== null && "error" in error) return (error as ErrorBody).error;
  // This is how `fetch` reports a lost connection.
  if (error instanceof TypeError) return unavailable;
  return { code: "unknown", message: error instanceof Error ? error.message : String(error) };
}
