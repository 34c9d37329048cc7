import type { ReactNode } from "react";
import type { Experiment } from "./fields";

/** Names the logged metrics that a table of runs lacks. */
export function ScoreNotes({ runs }: { runs: Pick<Experiment, "logged">[] }): ReactNode {
  const missing = runs.find(({ logged }) => logged?.missing)?.logged?.missing;
  const loops = [...new Set(runs.flatMap(({ logged }) => logged?.omitted ?? []))];
  if (!missing && loops.length === 0) return null;
  return (
    <p className="content muted">
      {missing && `The metrics are incomplete: ${missing}. `}
      {loops.length > 0 && `These loops have no single score, and their pages show the metrics: ${loops.join(", ")}.`}
    </p>
  );
}
