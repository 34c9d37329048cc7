import type { ReactNode } from "react";
import type { RunDetail } from "../../api/schema";
import { RunTime } from "../RunTime";
import { timeOf } from "../zoned";

interface Props {
  run: RunDetail;
  /** The deployed version that the repeat gets. `undefined`: it gets the code of the run. */
  version?: number;
  isForced: boolean;
}

/** Says what a repeat keeps of its earlier run. */
export function Kept({ run, version, isForced }: Props): ReactNode {
  return (
    <p className="soft">
      The new run keeps {version === undefined && "the code of this run, "}the time <RunTime time={timeOf(run)} />, and
      the parameters that this run was given.{" "}
      {version !== undefined && `Its code and all other defaults come from version ${version}. `}
      {isForced
        ? "It runs all steps."
        : run.finished_at
          ? "It reuses the steps that have not changed."
          : "It reuses no steps of this run, which has not ended."}{" "}
      {run.scheduled_at &&
        typeof run.version === "number" &&
        "If you change a parameter, the new run does not become the outcome of its day."}
    </p>
  );
}
