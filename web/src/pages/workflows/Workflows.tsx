import { useState } from "react";
import { Link } from "wouter";
import { api, pages } from "../../api/client";
import { useCan } from "../../api/session";
import { Button } from "../../parts/Button";
import { Card } from "../../parts/Card";
import { Empty } from "../../parts/Empty";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { RunBars } from "../../parts/RunBars";
import { RunTime } from "../../parts/RunTime";
import { SearchField } from "../../parts/SearchField";
import { StateChip } from "../../parts/StateChip";
import { type Column, Table, listOf } from "../../parts/Table";
import { Duration, Time } from "../../parts/Time";
import { durationMs, formatDuration } from "../../parts/durations";
import { useUrlValue } from "../../parts/url";
import { StartForm } from "../../parts/start/StartForm";
import { type Listed, useSubmitted } from "./useSubmitted";
import "./workflows.css";

export default function Workflows() {
  const [search, setSearch] = useUrlValue("search");
  const [started, setStarted] = useState<string>();
  const mayStart = useCan("author");
  const query = api.useInfiniteQuery("get", "/v1/workflows", {}, pages);
  const { rows: registered, onEnd } = listOf(query);
  const { submitted, query: runs } = useSubmitted();
  const all = registered && join(registered, submitted ?? [], query.hasNextPage);
  const shown = all?.filter((workflow) => matches(workflow, search));

  const columns: Column<Listed>[] = [
    { head: "Workflow", cell: (workflow) => <Name workflow={workflow} /> },
    { head: "Last runs", width: "128px", className: "hide-s", cell: ({ recent = [] }) => <RunBars runs={recent} /> },
    {
      head: "Last result",
      width: "clamp(120px, 20vw, 240px)",
      className: "result",
      cell: (workflow) => <LastResult workflow={workflow} />,
    },
    { head: "Median time", width: "110px", className: "hide-m", cell: ({ recent = [] }) => medianTime(recent) },
  ];
  if (all?.some(({ schedule, triggers = [], paused }) => schedule || triggers.length > 0 || paused))
    columns.push({
      head: "Next run",
      width: "150px",
      className: "hide-m",
      cell: (workflow) => <NextRun workflow={workflow} />,
    });
  if (all?.some(({ owner }) => owner))
    columns.push({ head: "Owner", width: "110px", className: "hide-m", cell: ({ owner }) => owner || "–" });
  if (mayStart && registered?.length)
    columns.push({
      head: "Start",
      width: "clamp(76px, 8vw, 98px)",
      className: "action",
      cell: ({ name, version }) =>
        version !== undefined && (
          <Button aria-label={`Run ${name}…`} onClick={() => setStarted(name)}>
            Run…
          </Button>
        ),
    });
  return (
    <Page
      title="Workflows"
      className="workflows"
      actions={<SearchField label="Find a workflow" className="search short" value={search} onChange={setSearch} />}
    >
      {query.error && <Problem error={query.error} />}
      {!query.error && runs.isError && <Problem error={runs.error} />}
      {shown && (
        <Card>
          <Table
            label="Workflows"
            columns={columns}
            rows={shown}
            rowKey={(workflow) => workflow.name}
            rowHeight={52}
            onEnd={onEnd}
          />
          {shown.length === 0 && !query.hasNextPage && !runs.isPending && <NothingFound hasAny={all!.length > 0} />}
        </Card>
      )}
      {runs.hasNextPage && (
        <p className="soft older">
          Older runs may belong to more workflows that are not deployed.{" "}
          <Button busy={runs.isFetchingNextPage} onClick={() => void runs.fetchNextPage()}>
            Search older runs
          </Button>
        </p>
      )}
      {started && <StartForm workflow={started} onClose={() => setStarted(undefined)} />}
    </Page>
  );
}

/** Sorts both kinds of workflows by name. While more registered ones can follow, the names after the last one must wait. */
function join(registered: Listed[], submitted: Listed[], hasMore: boolean): Listed[] {
  const names = new Set(registered.map(({ name }) => name));
  const last = registered.at(-1)?.name ?? "";
  const others = submitted.filter(({ name }) => !names.has(name) && (!hasMore || name < last));
  return [...registered, ...others].sort((a, b) => (a.name < b.name ? -1 : 1));
}

function matches({ name, owner, doc }: Listed, search: string): boolean {
  const text = `${name} ${owner} ${doc}`.toLowerCase();
  return search
    .toLowerCase()
    .split(/\s+/)
    .every((word) => text.includes(word));
}

function Name({ workflow: { name, doc, version } }: { workflow: Listed }) {
  return (
    <>
      <Link href={`/workflows/${name}`} className="cover name cut">
        {name}
      </Link>
      <span className="muted cut">{version === undefined ? "submitted, not deployed" : doc}</span>
    </>
  );
}

function LastResult({ workflow: { recent = [], problem, paused } }: { workflow: Listed }) {
  const run = recent[0];
  if (problem) return <span className="error">{problem}</span>;
  if (!run) return <span className="muted">{paused ? "paused, " : ""}no runs yet</span>;
  return (
    <Link href={`/runs/${run.id}`} className="last">
      <StateChip state={run.state} />{" "}
      <span className="soft">
        {run.finished_at ? <Time at={run.finished_at} /> : <Duration from={run.started_at} />}
      </span>
      {run.time && (
        <small className="muted cut">
          for <RunTime time={run.time} />
        </small>
      )}
    </Link>
  );
}

function NextRun({ workflow: { schedule, triggers = [], paused } }: { workflow: Listed }) {
  if (paused) return <span className="soft">paused</span>;
  if (schedule?.next_run) return <Time at={schedule.next_run} />;
  const [trigger] = triggers;
  if (!trigger) return "–";
  if ("after" in trigger) return <>after {trigger.after.workflow}</>;
  if ("shared_artifact" in trigger) return <>on artifact {trigger.shared_artifact.name}</>;
  return "signal" in trigger ? <>on signal {trigger.signal}</> : <>on artifact {trigger.artifact}</>;
}

function medianTime(recent: NonNullable<Listed["recent"]>): string {
  const times = recent.filter((run) => run.state === "succeeded").map(durationMs);
  const median = times.sort((a, b) => a - b)[Math.floor(times.length / 2)];
  return median === undefined ? "–" : formatDuration(median);
}

function NothingFound({ hasAny }: { hasAny: boolean }) {
  if (hasAny) return <Empty title="No workflow matches" />;
  return (
    <Empty title="No workflows yet">
      <p>
        Submit one in Python with <code>train.submit()</code>, or register a file:{" "}
        <code>mesonctl deploy train.star</code>
      </p>
    </Empty>
  );
}
