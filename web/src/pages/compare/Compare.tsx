import { useQueries } from "@tanstack/react-query";
import { Link } from "wouter";
import { api } from "../../api/client";
import type { RunSummary } from "../../api/schema";
import { Empty } from "../../parts/Empty";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { formatShort } from "../../parts/Time";
import { shortId } from "../../parts/ids";
import { stateOf } from "../../parts/states";
import { useUrlValue } from "../../parts/url";
import { formatZoned } from "../../parts/zoned";
import { useFigures } from "../runs/useFigures";
import { Differences } from "./Differences";
import { Numbers } from "./Numbers";
import { Ranking } from "./Ranking";
import { RunCode } from "./RunCode";
import { RunCurves } from "./RunCurves";
import { namesOf } from "./names";
import { MAX_RUNS } from "./rows";
import "./compare.css";

/** People can add these, and plots show them. */
const RECENT = 100;

/** Some runs side by side. A single one is compared with the run before it. */
export default function Compare() {
  const [chosen, setChosen] = useUrlValue("runs");
  const wanted = [...new Set(chosen.split(",").filter(Boolean))];
  const given = wanted.slice(0, MAX_RUNS);
  const first = api.useQuery(
    "get",
    "/v1/runs/{run}",
    { params: { path: { run: given[0] ?? "" } } },
    { enabled: given.length > 0 },
  );
  const workflow = first.data?.workflow;
  const recent = api.useQuery(
    "get",
    "/v1/runs",
    { params: { query: { workflow, limit: RECENT } } },
    { enabled: workflow !== undefined },
  );
  const previous = api.useQuery(
    "get",
    "/v1/runs",
    {
      params: {
        query: { workflow, where: `started_at < '${first.data?.started_at ?? first.data?.created_at}'`, limit: 1 },
      },
    },
    { enabled: workflow !== undefined && given.length === 1, staleTime: "static" },
  );
  const others = recent.data?.items.filter((run) => !given.includes(run.id)) ?? [];
  const before = previous.data && (previous.data.items[0] ?? others.at(-1));
  const ids = given.length === 1 && before ? [...given, before.id] : given;
  const results = useQueries({
    queries: ids.map((run) => api.queryOptions("get", "/v1/runs/{run}", { params: { path: { run } } })),
  });
  const runs = results.flatMap(({ data }) => data ?? []).sort((a, b) => a.created_at.localeCompare(b.created_at));
  const isComplete = runs.length > 0 && !results.some(({ isPending }) => isPending) && !previous.isLoading;
  const figures = useFigures(isComplete ? runs : []);
  const experiments = runs.map((run) => ({ ...run, ...figures.data?.get(run.id) }));
  const names = namesOf(experiments);
  const error = results.find((result) => result.error)?.error ?? recent.error ?? previous.error ?? figures.error;

  const choose = (next: string[]) => setChosen(next.join(","));
  const toggle = (id: string) =>
    choose(ids.includes(id) ? ids.filter((other) => other !== id) : [...ids, id].slice(-MAX_RUNS));
  return (
    <Page
      title="Compare runs"
      className="compare"
      crumbs={
        workflow && (
          <>
            <Link href="/workflows">Workflows</Link> / <Link href={`/workflows/${workflow}`}>{workflow}</Link>
          </>
        )
      }
      actions={
        others.length > 0 &&
        ids.length < MAX_RUNS && <AddRun runs={others.filter((run) => !ids.includes(run.id))} onAdd={toggle} />
      }
    >
      {error && <Problem error={error} />}
      {ids.length === 0 && (
        <Empty title="No runs to compare">
          <p>
            Choose some on the page of{" "}
            <Link href="/runs" className="ref">
              runs
            </Link>
            .
          </p>
        </Empty>
      )}
      {wanted.length > MAX_RUNS && (
        <p className="soft">
          Only the first {MAX_RUNS} of {wanted.length} runs are compared.
        </p>
      )}
      {isComplete && experiments.some(({ figures }) => figures) && (
        <div className="stack">
          <Ranking runs={experiments} names={names} />
          <RunCurves runs={runs} names={names} />
          <Differences
            runs={experiments.map((run) => ({ ...run, params: run.logged?.settings ?? run.params }))}
            names={names}
            onRemove={toggle}
          />
          {runs.length > 1 && <RunCode runs={runs} names={names} />}
          <Numbers runs={recent.data?.items ?? []} marked={ids} onToggle={toggle} />
        </div>
      )}
    </Page>
  );
}

function AddRun({ runs, onAdd }: { runs: RunSummary[]; onAdd: (id: string) => void }) {
  return (
    <select className="field" aria-label="Add a run" value="" onChange={(event) => onAdd(event.target.value)}>
      <option value="">Add a run…</option>
      {runs.map(({ id, created_at, time, state }) => (
        <option key={id} value={id}>
          {time ? formatZoned(time) : formatShort(created_at)}, {stateOf(state).label}, {shortId(id)}
        </option>
      ))}
    </select>
  );
}
