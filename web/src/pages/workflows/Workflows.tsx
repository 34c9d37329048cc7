import { useState } from "react";
import { Link } from "wouter";
import { api, pages } from "../../api/client";
import type { WorkflowView } from "../../api/schema";
import { useCan } from "../../api/session";
import { Button } from "../../parts/Button";
import { Card } from "../../parts/Card";
import { Empty } from "../../parts/Empty";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { RunBars } from "../../parts/RunBars";
import { StateChip } from "../../parts/StateChip";
import { type Column, Table, listOf } from "../../parts/Table";
import { Duration, Time } from "../../parts/Time";
import { durationMs, formatDuration } from "../../parts/durations";
import { useUrlValue } from "../../parts/url";
import { StartForm } from "../../parts/start/StartForm";
import "./workflows.css";

export default function Workflows() {
  const [search, setSearch] = useUrlValue("search");
  const [started, setStarted] = useState<string>();
  const mayStart = useCan("author");
  const query = api.useInfiniteQuery("get", "/v1/workflows", {}, pages);
  const { rows: all, onEnd } = listOf(query);
  const shown = all?.filter((workflow) => matches(workflow, search));

  const columns: Column<WorkflowView>[] = [
    { head: "Workflow", cell: (workflow) => <Name workflow={workflow} /> },
    { head: "Last runs", width: "128px", className: "hide-s", cell: ({ recent = [] }) => <RunBars runs={recent} /> },
    {
      head: "Last result",
      width: "clamp(120px, 20vw, 240px)",
      className: "result",
      cell: (workflow) => <LastResult workflow={workflow} />,
    },
    { head: "Median time", width: "110px", className: "hide-m", cell: ({ recent = [] }) => medianTime(recent) },
    { head: "Next run", width: "150px", className: "hide-m", cell: (workflow) => <NextRun workflow={workflow} /> },
    { head: "Owner", width: "110px", className: "hide-m", cell: ({ owner }) => owner || "–" },
    {
      head: "Start",
      width: "clamp(76px, 8vw, 98px)",
      className: "action",
      cell: ({ name }) =>
        mayStart && (
          <Button aria-label={`Run ${name}…`} onClick={() => setStarted(name)}>
            Run…
          </Button>
        ),
    },
  ];
  return (
    <Page
      title="Workflows"
      className="workflows"
      actions={
        <input
          type="search"
          className="search short"
          placeholder="Find a workflow"
          aria-label="Find a workflow"
          value={search}
          onChange={(event) => setSearch(event.target.value)}
        />
      }
    >
      {query.error && <Problem error={query.error} />}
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
          {shown.length === 0 && !query.hasNextPage && <NothingFound hasAny={all!.length > 0} />}
        </Card>
      )}
      {started && <StartForm workflow={started} onClose={() => setStarted(undefined)} />}
    </Page>
  );
}

function matches({ name, owner, doc }: WorkflowView, search: string): boolean {
  const text = `${name} ${owner} ${doc}`.toLowerCase();
  return search
    .toLowerCase()
    .split(/\s+/)
    .every((word) => text.includes(word));
}

function Name({ workflow: { name, doc } }: { workflow: WorkflowView }) {
  return (
    <>
      <Link href={`/workflows/${name}`} className="cover name cut">
        {name}
      </Link>
      <span className="muted cut">{doc}</span>
    </>
  );
}

function LastResult({ workflow: { recent = [], problem, paused } }: { workflow: WorkflowView }) {
  const run = recent[0];
  if (problem) return <span className="error">{problem}</span>;
  if (!run) return <span className="muted">{paused ? "paused, " : ""}no runs yet</span>;
  return (
    <Link href={`/runs/${run.id}`} className="last">
      <StateChip state={run.state} />{" "}
      <span className="soft">
        {run.finished_at ? <Time at={run.finished_at} /> : <Duration from={run.started_at} />}
      </span>
    </Link>
  );
}

function NextRun({ workflow: { schedule, triggers = [], paused } }: { workflow: WorkflowView }) {
  if (paused) return <span className="soft">paused</span>;
  if (schedule?.next_run) return <Time at={schedule.next_run} />;
  const [trigger] = triggers;
  if (!trigger) return "–";
  if ("after" in trigger) return <>after {trigger.after.workflow}</>;
  if ("shared_artifact" in trigger) return <>on artifact {trigger.shared_artifact.name}</>;
  return "signal" in trigger ? <>on signal {trigger.signal}</> : <>on artifact {trigger.artifact}</>;
}

function medianTime(recent: NonNullable<WorkflowView["recent"]>): string {
  const times = recent.filter((run) => run.state === "succeeded").map(durationMs);
  const median = times.sort((a, b) => a - b)[Math.floor(times.length / 2)];
  return median === undefined ? "–" : formatDuration(median);
}

function NothingFound({ hasAny }: { hasAny: boolean }) {
  if (hasAny) return <Empty title="No workflow matches" />;
  return (
    <Empty title="No workflows yet">
      <p>
        Register a workflow file: <code>mesonctl deploy train.star</code>
      </p>
    </Empty>
  );
}
