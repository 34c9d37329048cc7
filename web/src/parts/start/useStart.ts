import { api } from "../../api/client";
import type { Param, RunDetail } from "../../api/schema";

interface Start {
  /** `undefined`: it is not read yet. */
  definition?: { doc?: string; params?: Param[] };
  /** The current version. `undefined`: the workflow is not registered. */
  newest?: number;
  start: (params: Record<string, unknown>, force: boolean) => void;
  isPending: boolean;
  error: unknown;
}

/** Starts the code of the run `again`, or else the current version of a registered workflow. */
export function useStart(workflow: string, again: RunDetail | undefined, onStarted: (run: string) => void): Start {
  const registered = api.useQuery("get", "/v1/workflows/{workflow}", { params: { path: { workflow } } });
  const newest = registered.data?.version;
  const version = again ? (again.version ?? undefined) : newest;
  const deployed = api.useQuery(
    "get",
    "/v1/workflows/{workflow}/versions/{version}",
    { params: { path: { workflow, version: version ?? 0 } } },
    { enabled: version !== undefined, staleTime: "static" },
  );
  const own = api.useQuery(
    "get",
    "/v1/runs/{run}/definition",
    { params: { path: { run: again?.id ?? "" } } },
    { enabled: again !== undefined && version === undefined, staleTime: "static" },
  );
  const options = { onSuccess: ({ id }: { id: string }) => onStarted(id), meta: { showsErrors: true } };
  const startVersion = api.useMutation("post", "/v1/workflows/{workflow}/runs", options);
  const submit = api.useMutation("post", "/v1/runs/{run}/again", options);

  const definition = version === undefined ? own.data : deployed.data?.definition;
  const start: Start["start"] = (params, force) => {
    if (again && version === undefined) submit.mutate({ params: { path: { run: again.id } }, body: { params, force } });
    else
      startVersion.mutate({
        params: { path: { workflow } },
        body: { version, params, force, variables_of: again?.id },
      });
  };
  return {
    definition,
    newest,
    start,
    isPending: startVersion.isPending || submit.isPending,
    error: (again ? own.error : registered.error) ?? deployed.error ?? startVersion.error ?? submit.error,
  };
}
