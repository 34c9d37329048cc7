import type { ReactNode } from "react";
import { keepPreviousData, useQuery } from "@tanstack/react-query";
import { Link } from "wouter";
import { errorOf, client } from "../../api/client";
import type { RunDetail, StepCost } from "../../api/schema";
import { Fact } from "../../parts/Fact";
import { FoldedCard } from "../../parts/FoldedCard";
import { Problem } from "../../parts/Problem";
import { type Column, Table } from "../../parts/Table";
import { type Resource, formatHours, formatPrice, formatShare, sumOf } from "./costs";
import "./cost.css";

const REFRESH_MS = 5000;
/** The server reads the whole history for the cost. So the pause is at least this many times as long as the request. */
const PAUSE_FACTOR = 30;
const NAMES: Record<Resource, string> = { cpu: "Processor", mem_gib: "Memory", gpu: "GPU" };

async function readCost(run: string) {
  const start = performance.now();
  const { data, error } = await client.GET("/v1/runs/{run}/cost", { params: { path: { run } } });
  if (!data) throw errorOf(error);
  return { ...data, tookMs: performance.now() - start };
}

/** What a run has reserved, how much of that it has used, and the price. Without a price, it is folded. */
export function Cost({ run }: { run: RunDetail }): ReactNode {
  const { data, error } = useQuery({
    queryKey: ["cost", run.id, run.finished_at],
    queryFn: () => readCost(run.id),
    refetchInterval: ({ state }) => !run.finished_at && Math.max(REFRESH_MS, PAUSE_FACTOR * (state.data?.tookMs ?? 0)),
    placeholderData: keepPreviousData,
  });
  if (!data?.steps.length)
    return (
      error && (
        <FoldedCard title="Cost">
          <Problem error={error} />
        </FoldedCard>
      )
    );

  const { steps, cost, unused_cost } = data;
  const resources = (Object.keys(NAMES) as Resource[]).filter((resource) => sumOf(steps, resource).reserved > 0);
  const unpriced = [...new Set(steps.filter(({ cost }) => typeof cost !== "number").map(({ pool }) => pool))];
  const hasPools = new Set(steps.map(({ pool }) => pool)).size > 1;
  const columns: Column<StepCost>[] = [
    {
      head: "Step",
      cell: ({ step, pool, attempts }) => (
        <>
          <Link href={`/runs/${run.id}?step=${step}&tab=resources`} className="cover">
            {run.steps.find(({ name }) => name === step)?.title ?? step}
          </Link>
          <span className="muted num">
            {attempts > 1 && ` × ${attempts}`}
            {hasPools && ` in ${pool}`}
          </span>
        </>
      ),
    },
    ...resources.map((resource, i) => ({
      head: NAMES[resource],
      className: i > 0 ? "num hide-s" : "num",
      cell: ({ reserved, unused }: StepCost) =>
        reserved[resource] > 0 ? (
          <span className="share">
            <Used reserved={reserved[resource]} unused={unused[resource]} />
            {formatHours(reserved[resource], resource)}
          </span>
        ) : (
          "–"
        ),
    })),
  ];
  if (typeof cost === "number")
    columns.push({
      head: "Cost",
      width: "88px",
      className: "num action",
      cell: ({ cost }) => (typeof cost === "number" ? formatPrice(cost) : "–"),
    });
  return (
    <FoldedCard title={run.finished_at ? "Cost" : "Cost so far"} className="cost" startsOpen={typeof cost === "number"}>
      <dl className="figures num">
        {typeof cost === "number" && (
          <Fact name="Cost">
            {formatPrice(cost)}
            <small>{formatPrice(unused_cost ?? 0)} for unused resources</small>
          </Fact>
        )}
        {resources.map((resource) => {
          const { reserved, unused } = sumOf(steps, resource);
          return (
            <Fact key={resource} name={`${NAMES[resource]} used`}>
              {formatHours(reserved - unused, resource)}
              <small>of {formatHours(reserved, resource)} reserved</small>
              <small>{formatShare(unused / reserved)} unused</small>
            </Fact>
          );
        })}
      </dl>
      <Table
        label="Cost by step"
        columns={columns}
        rows={steps}
        rowKey={({ step, pool }) => `${step} ${pool}`}
        rowHeight={32}
      />
      <p className="muted">
        The table has the reserved amounts, and a bar for the used share. An attempt that runs or was not measured
        counts as fully used.
        {unpriced.length > 0 && (
          <>
            {" "}
            {unpriced.length > 1 ? `The pools ${unpriced.join(", ")} have` : `The pool ${unpriced[0]} has`} no prices.
            An operator sets them in <code>[pool.prices]</code>.
          </>
        )}
      </p>
    </FoldedCard>
  );
}

function Used({ reserved, unused }: { reserved: number; unused: number }) {
  const label = `${formatShare(unused / reserved)} unused`;
  return (
    <span className="strip" role="img" aria-label={label} title={label}>
      <i className="s-running" style={{ width: `${100 * (1 - unused / reserved)}%` }} />
    </span>
  );
}
