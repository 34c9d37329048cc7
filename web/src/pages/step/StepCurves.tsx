import { type ReactNode, useMemo } from "react";
import type { CurveView } from "../../api/schema";
import { Curves, useLogScale } from "../../parts/plot/Curves";
import { type Line, hasOnlyPoints } from "../../parts/plot/lines";
import type { Execution } from "./place";

/** The metrics of a step over all its attempts. */
export default function StepCurves({
  curves,
  execution: { iteration = "" },
  hasSwitch = true,
}: {
  curves: CurveView[];
  execution: Execution;
  /** False if the switch for the log scale is in another place. */
  hasSwitch?: boolean;
}): ReactNode {
  const { isLog, logSwitch } = useLogScale();
  const hasRounds = curves.some((curve) => curve.iteration !== iteration);
  const lines = useMemo(
    () =>
      curves.toReversed().map((curve): Line => ({
        curve,
        key: curve.iteration,
        label: hasRounds ? `round ${Number(curve.iteration) + 1}` : "",
        ...(curve.iteration === iteration ? { color: "var(--accent)" } : { color: "var(--idle)", weight: "faint" }),
      })),
    [curves, iteration, hasRounds],
  );
  return (
    <div className="content step-curves">
      <Curves lines={lines} isLog={isLog}>
        {(hasRounds || hasSwitch) && <span className="muted">{hasRounds && "Earlier rounds are gray."}</span>}
        {hasSwitch && !hasOnlyPoints(lines) && logSwitch}
      </Curves>
    </div>
  );
}
