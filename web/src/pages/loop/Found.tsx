import { keepPreviousData } from "@tanstack/react-query";
import type { Ref } from "react";
import { api, pages, problemOf } from "../../api/client";
import type { IterationView, RunDetail, StepProgress } from "../../api/schema";
import { Card } from "../../parts/Card";
import { Empty } from "../../parts/Empty";
import { Filter } from "../../parts/Filter";
import { Problem } from "../../parts/Problem";
import { StateChip } from "../../parts/StateChip";
import { type Column, Table, listOf } from "../../parts/Table";
import { Duration } from "../../parts/Time";
import { formatPlural, formatNumber } from "../../parts/amounts";
import { celName } from "../../parts/cel";
import type { Variable } from "../../parts/completion";
import { formatItems } from "../step/place";
import { RetryMany } from "./RetryMany";
import { hasEnded, statusOf } from "./trials";

const MAX_OUTPUTS = 2;
const VARIABLES: Variable[] = [
  {
    name: "state",
    doc: "succeeded, failed, …",
    values: ["'succeeded'", "'failed'", "'timed_out'", "'running'", "'requested'", "'memoized'"],
  },
  { name: "error", doc: "error.contains('memory')" },
  { name: "seconds", doc: "duration of the newest attempt" },
  { name: "attempts", doc: "number of attempts" },
  { name: "host", doc: "agent of the newest attempt" },
  { name: "started_at", doc: "started_at > '2026-12-01'" },
  { name: "finished_at", doc: "time of the end" },
];

interface Props {
  ref: Ref<HTMLDivElement>;
  run: RunDetail;
  step: string;
  within: string;
  progress: StepProgress;
  where: string;
  onFilter: (where: string) => void;
  onOpen: (iteration: string) => void;
}

/** The iterations that match a filter. */
export function Found({ ref, run, step, within, progress: { variables, numbers }, where, onFilter, onOpen }: Props) {
  const query = api.useInfiniteQuery(
    "get",
    "/v1/runs/{run}/steps/{step}/iterations",
    { params: { path: { run: run.id, step }, query: { where, within, count: where ? true : undefined, limit: 100 } } },
    { ...pages, placeholderData: keepPreviousData },
  );
  const { rows, onEnd } = listOf(query);
  const count = query.data?.pages[0]?.count;
  const isWrongFilter = query.error && where && problemOf(query.error).code === "bad_input";
  const known: Variable[] = [
    ...variables.map(({ name }) => ({ name: celName(name), doc: "loop variable" })),
    ...numbers.map((name) => ({ name: `${step}.${name}`, doc: "output" })),
    ...VARIABLES,
  ];
  const isOver = hasEnded(run, run.steps.find(({ name }) => name === step) ?? {});
  const columns: Column<IterationView>[] = [
    {
      head: "Iteration",
      cell: ({ iteration, items }) => (
        <button type="button" className="cover link" onClick={() => onOpen(iteration)}>
          {formatItems(items) || `call ${iteration}`}
        </button>
      ),
    },
    { head: "State", width: "clamp(122px, 12vw, 140px)", cell: (row) => <StateChip state={statusOf(row, isOver)} /> },
    ...numbers.slice(0, MAX_OUTPUTS).map((name) => ({
      head: name,
      width: "100px",
      className: "hide-s num",
      cell: ({ outputs }: IterationView) => (typeof outputs[name] === "number" ? formatNumber(outputs[name]) : "–"),
    })),
    {
      head: "Time",
      width: "90px",
      className: "hide-s",
      cell: ({ started_at, finished_at }) => (started_at ? <Duration from={started_at} to={finished_at} /> : "–"),
    },
    { head: "Agent", width: "130px", className: "hide-m", cell: ({ host }) => host ?? "–" },
    {
      head: "Error",
      className: "hide-m",
      cell: ({ error }) => <span className="soft">{error?.trim().split("\n").at(-1)}</span>,
    },
  ];
  return (
    <div ref={ref} className="found" role="region" aria-label="Iterations that match" tabIndex={-1}>
      <Card
        title={typeof count === "number" ? `${formatPlural(count, "iteration")} found` : "Find iterations"}
        actions={
          <>
            <Filter
              label="Filter iterations with an expression"
              placeholder={`state == 'failed'${variables[0] ? ` && ${celName(variables[0].name)} == …` : ""}`}
              variables={known}
              value={where}
              onChange={onFilter}
              error={isWrongFilter ? query.error : undefined}
            />
            <RetryMany run={run} step={step} within={within} where={where} look="primary" />
          </>
        }
      >
        {isWrongFilter && <Empty title="The filter has a mistake" />}
        {query.error && !isWrongFilter && <Problem error={query.error} />}
        {rows && (
          <Table
            label="Iterations"
            columns={columns}
            rows={rows}
            rowKey={(row) => row.iteration}
            rowHeight={36}
            onEnd={onEnd}
          />
        )}
        {rows?.length === 0 && !query.hasNextPage && (
          <Empty title={where ? "No iteration matches the filter" : "No iteration has started yet"} />
        )}
      </Card>
    </div>
  );
}
