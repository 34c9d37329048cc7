import { useQueries } from "@tanstack/react-query";
import { api } from "../../api/client";
import type { RunDetail, RunSummary } from "../../api/schema";
import { Card } from "../../parts/Card";
import { durationMs } from "../../parts/durations";
import { Plot } from "../../parts/plot/Plot";
import { figuresOf } from "../runs/fields";

const MAX_RUNS = 20;
const MAX_PLOTS = 12;

interface Props {
  /** The last runs of a workflow, the newest first. */
  runs: RunSummary[];
  marked?: string[];
  onToggle: (id: string) => void;
}

/** The duration and all numeric outputs over the last successful runs. */
export function Numbers({ runs, marked = [], onToggle }: Props) {
  const succeeded = runs
    .filter((run) => run.state === "succeeded")
    .slice(0, MAX_RUNS)
    .reverse();
  const results = useQueries({
    queries: succeeded.map(({ id }) => ({
      ...api.queryOptions("get", "/v1/runs/{run}", { params: { path: { run: id } } }),
      staleTime: Infinity,
    })),
  });
  const details = results.flatMap(({ data }) => data ?? []);
  if (details.length < 2 || details.length < succeeded.length) return null;
  const numbers = details.map(numbersOf);
  const names = new Set(numbers.flatMap((each) => Object.keys(each)));
  const plots = [...names].map((name) => ({
    name,
    points: details.flatMap((run, index) => {
      const value = numbers[index]?.[name];
      if (value === undefined) return [];
      return [{ at: run.created_at, value, isMarked: marked.includes(run.id), onOpen: () => onToggle(run.id) }];
    }),
  }));
  const varying = plots.filter(({ points }) => new Set(points.map(({ value }) => value)).size > 1);
  return (
    <Card title={`Last ${details.length} successful runs`}>
      <div className="content plots">
        {varying.slice(0, MAX_PLOTS).map(({ name, points }) => (
          <Plot key={name} label={name} points={points} />
        ))}
      </div>
    </Card>
  );
}

function numbersOf(run: RunDetail): Record<string, number> {
  const outputs = [...figuresOf({ params: {}, steps: run.steps })].flatMap(([name, value]) =>
    typeof value === "number" ? [[name, value] as const] : [],
  );
  return { "duration in seconds": durationMs(run) / 1000, ...Object.fromEntries(outputs) };
}
