import type { UseInfiniteQueryResult } from "@tanstack/react-query";
import { api, pages } from "../../api/client";
import type { RunSummary, WorkflowView } from "../../api/schema";

/** Only the runs of a registered workflow have a version. */
const WHERE = "version == null";
const RUNS = 500;
const RECENT = 10;

/** A row of the list. A workflow without a version has runs, but is not registered. */
export type Listed = Omit<WorkflowView, "version" | "deployed_at"> & { version?: number };

/** Finds the workflows whose runs were submitted with their own definition, the most recent first. */
export function useSubmitted(): { submitted?: Listed[]; query: UseInfiniteQueryResult<unknown, unknown> } {
  const query = api.useInfiniteQuery("get", "/v1/runs", { params: { query: { where: WHERE, limit: RUNS } } }, pages);
  const runs = query.data?.pages.flatMap((page) => page.items);
  return { submitted: runs && workflowsOf(runs), query };
}

function workflowsOf(runs: RunSummary[]): Listed[] {
  const found = new Map<string, Listed & { recent: RunSummary[] }>();
  for (const run of runs) {
    const workflow = found.get(run.workflow) ?? { name: run.workflow, doc: "", owner: run.owner, recent: [] };
    if (workflow.recent.length < RECENT) workflow.recent.push(run);
    found.set(run.workflow, workflow);
  }
  return [...found.values()];
}
