import { useState } from "react";
import { api } from "../../api/client";
import { parseAsWritten } from "../../api/numbers";
import type { Param, RunDetail } from "../../api/schema";
import type { Options } from "./StartOptions";
import { useRequestKey } from "./useRequestKey";

interface Start {
  /** `undefined`: it is not read yet. */
  definition?: { doc?: string; params?: Param[] };
  /** The parameters of the run to repeat, with their types. `undefined`: they are not read yet. */
  earlier?: Record<string, unknown>;
  /** The current version. `undefined`: the workflow is not registered. */
  newest?: number;
  start: (params: Record<string, unknown>, options: Options) => void;
  isPending: boolean;
  error: unknown;
}

/** Each form reads these once, because a deleted workflow may have had the same version. */
const once = { staleTime: "static", gcTime: 0 } as const;
const read = <T>(text: unknown) => (typeof text === "string" ? (parseAsWritten(text) as T) : undefined);

/** Repeats a run with its own code. With `wantsNewest` or without a run, starts the version that is deployed when the form opens. */
export function useStart(
  workflow: string,
  repeated: RunDetail | undefined,
  wantsNewest: boolean,
  onStarted: (run: string) => void,
): Start {
  const again = wantsNewest ? undefined : repeated;
  const registered = api.useQuery(
    "get",
    "/v1/workflows/{workflow}",
    { params: { path: { workflow } } },
    { refetchOnMount: "always" },
  );
  const [newest, setNewest] = useState<number>();
  if (newest === undefined && registered.isFetchedAfterMount && registered.data) setNewest(registered.data.version);
  const run = api.useQuery(
    "get",
    "/v1/runs/{run}",
    { params: { path: { run: repeated?.id ?? "" } }, parseAs: "text" },
    { enabled: repeated !== undefined, ...once },
  );
  const version = again ? undefined : newest;
  const deployed = api.useQuery(
    "get",
    "/v1/workflows/{workflow}/versions/{version}",
    { params: { path: { workflow, version: version ?? 0 } }, parseAs: "text" },
    { enabled: version !== undefined, ...once },
  );
  const own = api.useQuery(
    "get",
    "/v1/runs/{run}/definition",
    { params: { path: { run: again?.id ?? "" } }, parseAs: "text" },
    { enabled: again !== undefined, ...once },
  );
  const handlers = { onSuccess: ({ id }: { id: string }) => onStarted(id), meta: { showsErrors: true } };
  const startVersion = api.useMutation("post", "/v1/workflows/{workflow}/runs", handlers);
  const submit = api.useMutation("post", "/v1/runs/{run}/again", handlers);

  const definition = again ? read<Start["definition"]>(own.data) : read<Start>(deployed.data)?.definition;
  const detail = read<RunDetail>(run.data);
  const keyOf = useRequestKey();
  const start: Start["start"] = (params, options) => {
    const body = { params, ...options, key: keyOf([params, options, version]) };
    if (again) submit.mutate({ params: { path: { run: again.id } }, body });
    else startVersion.mutate({ params: { path: { workflow } }, body: { ...body, version, from: repeated?.id } });
  };
  return {
    definition,
    earlier: repeated ? detail && { ...detail.params, ...detail.typed_params } : {},
    newest,
    start,
    isPending: startVersion.isPending || submit.isPending,
    error: (again ? own.error : registered.error) ?? run.error ?? deployed.error ?? startVersion.error ?? submit.error,
  };
}
