import { useQuery } from "@tanstack/react-query";
import { client, readPages } from "../../api/client";
import { queries } from "../../api/queries";
import type { ApprovalView, NodeView, PoolView, RunSummary, WorkflowView } from "../../api/schema";

const REFRESH_MS = 30_000;
const KEY = ["attention"];
const ENDED = ["succeeded", "failed"];

export interface Attention {
  approvals: ApprovalView[];
  /** The newest run of each workflow whose last result is a failure. */
  failed: { id: string; workflow: string; time?: string | null; finished_at?: string | null }[];
  stuck: RunSummary[];
  /** Active runs that have missed their deadline. */
  late: RunSummary[];
  /** Workflows that cannot start runs by themselves. */
  blocked: WorkflowView[];
  pools: PoolView[];
  /** Coordinators that are down. */
  nodes: NodeView[];
}

/** Reads everything that needs a person. The navigation and the page share the result. */
export function useAttention(refreshMs = REFRESH_MS) {
  return useQuery({ queryKey: KEY, queryFn: findAttention, refetchInterval: refreshMs });
}

/** The number beside the name of the page. */
export function useAttentionCount(): number {
  const { data } = useAttention();
  return data ? Object.values(data.problems).reduce((sum, items) => sum + items.length, 0) : 0;
}

/** Reads again after an action. */
export const refreshAttention = () => queries.invalidateQueries({ queryKey: KEY });

interface Found {
  problems: Attention;
  /** Why some problems may be missing. The others are worth more than an empty page. */
  error?: unknown;
}

async function findAttention(): Promise<Found> {
  let error: unknown;
  const orEmpty = <T>(request: Promise<T[]>) =>
    request.catch((reason: unknown) => {
      error ??= reason;
      return [];
    });
  const runs = async (state: string, limit = 500, where?: string) => {
    return (await read(client.GET("/v1/runs", { params: { query: { state, limit, where } } }))).items;
  };
  const [pools, cluster, approvals, workflows, late, stuck, ended] = await Promise.all([
    read(client.GET("/v1/pools")),
    read(client.GET("/v1/cluster")),
    orEmpty(read(client.GET("/v1/approvals")).then((page) => page.items)),
    orEmpty(readPages((after) => client.GET("/v1/workflows", { params: { query: { after, limit: 500 } } }))),
    orEmpty(runs("running,paused,queued", 500, "late")),
    orEmpty(runs("stuck")),
    orEmpty(runs(ENDED.join(), 100)),
  ]);
  const problems = {
    approvals,
    failed: findFailures(workflows, ended),
    stuck,
    late,
    blocked: workflows.filter((workflow) => workflow.problem),
    pools: pools.filter((pool) => pool.brake || pool.problem || !pool.connected),
    nodes: cluster.nodes.filter((node) => node.state === "down"),
  };
  return { problems, error };
}

async function read<T>(request: Promise<{ data?: T; error?: unknown }>): Promise<T> {
  const { data, error } = await request;
  if (data === undefined) throw error;
  return data;
}

/** Registered workflows know their last runs. Others count if they are among the newest runs of the cluster. */
function findFailures(workflows: WorkflowView[], ended: RunSummary[]): Attention["failed"] {
  const last = new Map<string, Attention["failed"][number] & { state: string }>();
  for (const { name, recent = [] } of workflows) {
    const run = recent.find(({ state }) => ENDED.includes(state));
    if (run) last.set(name, { ...run, workflow: name });
  }
  for (const run of ended) if (!last.has(run.workflow)) last.set(run.workflow, run);
  const failed = [...last.values()].filter((run) => run.state === "failed");
  return failed.sort((a, b) => (b.finished_at ?? "").localeCompare(a.finished_at ?? ""));
}
