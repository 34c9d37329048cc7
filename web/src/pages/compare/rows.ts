import type { RunDetail } from "../../api/schema";
import { durationMs } from "../../parts/durations";

/** The page sends several requests for each run. */
export const MAX_RUNS = 50;

/** A fact about all compared runs. */
export interface Row {
  /** The name of a step, or what the fact is about. */
  section: string;
  name: string;
  kind: "value" | "duration" | "state" | "version";
  /** One for each run. `undefined`: the run does not have it. */
  values: unknown[];
}

/** Durations that differ by less are equal. */
const TOLERANCE = 0.2;
const TOLERANCE_MS = 1000;

/** Returns everything that is comparable. */
export function rowsOf(runs: RunDetail[]): Row[] {
  const rows: Row[] = [
    { section: "Run", name: "workflow", kind: "value", values: runs.map((run) => run.workflow) },
    { section: "Run", name: "result", kind: "state", values: runs.map((run) => run.state) },
    { section: "Run", name: "duration", kind: "duration", values: runs.map(durationMs) },
    ...fields(
      "Parameters",
      runs.map((run) => run.params),
    ),
  ];
  const names = new Set(runs.flatMap((run) => run.steps.map((step) => step.name)));
  for (const name of names) {
    const steps = runs.map((run) => run.steps.find((step) => step.name === name));
    rows.push(
      { section: name, name: "state", kind: "state", values: steps.map((step) => step?.state) },
      {
        section: name,
        name: "duration",
        kind: "duration",
        values: steps.map((step) => (step?.started_at ? durationMs(step) : undefined)),
      },
      ...fields(
        name,
        steps.map((step) => step?.outputs),
      ),
    );
  }
  return rows;
}

function fields(section: string, values: (Record<string, unknown> | undefined)[]): Row[] {
  const names = new Set(values.flatMap((value) => Object.keys(value ?? {})));
  return [...names].map((name) => ({ section, name, kind: "value", values: values.map((value) => value?.[name]) }));
}

export function differs({ kind, values }: Row): boolean {
  if (kind !== "duration") return new Set(values.map((value) => JSON.stringify(value))).size > 1;
  const times = values.filter((value): value is number => typeof value === "number");
  const [min, max] = [Math.min(...times), Math.max(...times)];
  return max - min > TOLERANCE_MS && max - min > TOLERANCE * max;
}
