import { Link } from "wouter";
import type { RunSummary } from "../../api/schema";
import { Card } from "../../parts/Card";
import { RunTime } from "../../parts/RunTime";
import { StateChip } from "../../parts/StateChip";
import { type Column, Table } from "../../parts/Table";
import { Duration, Time } from "../../parts/Time";

const SHOWN = 10;

const COLUMNS: Column<RunSummary>[] = [
  {
    head: "Started",
    cell: ({ id, started_at }) => (
      <Link href={`/runs/${id}`} className="cover">
        {started_at ? <Time at={started_at} /> : "–"}
      </Link>
    ),
  },
  {
    head: "For",
    width: "124px",
    className: "wraps",
    cell: ({ time }) => (time ? <RunTime time={time} /> : "–"),
  },
  { head: "State", width: "clamp(126px, 12vw, 140px)", cell: ({ state }) => <StateChip state={state} /> },
  {
    head: "Duration",
    width: "100px",
    className: "hide-s",
    cell: ({ started_at, finished_at }) => <Duration from={started_at} to={finished_at} />,
  },
  { head: "Version", width: "80px", className: "hide-s", cell: ({ version }) => (version ? `v${version}` : "–") },
  { head: "Started by", width: "130px", className: "hide-m", cell: ({ started_by }) => started_by ?? "–" },
];

export function LastRuns({ workflow, runs }: { workflow: string; runs: RunSummary[] }) {
  const where = new URLSearchParams({ workflow });
  const isFilled: Record<string, boolean> = {
    For: runs.some((run) => run.time),
    Version: runs.some((run) => run.version),
    "Started by": runs.some((run) => run.started_by),
  };
  const columns = COLUMNS.filter(({ head }) => isFilled[head] ?? true);
  return (
    <Card
      title="Last runs"
      actions={
        <Link href={`/runs?${where}`} className="btn quiet">
          All runs
        </Link>
      }
    >
      {runs.length === 0 && <p className="content muted">No runs yet</p>}
      {runs.length > 0 && (
        <Table label="Last runs" columns={columns} rows={runs.slice(0, SHOWN)} rowKey={({ id }) => id} rowHeight={38} />
      )}
    </Card>
  );
}
