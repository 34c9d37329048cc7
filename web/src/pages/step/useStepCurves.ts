import { type UseQueryResult, useQuery } from "@tanstack/react-query";
import type { ErrorBody, RunCurves, RunDetail, StepView } from "../../api/schema";
import { MAX_CURVES, curvesOf } from "../../parts/plot/useCurves";
import type { Execution } from "./place";

const LIVE = ["launching", "running", "unreachable"];

/** Reads the curves of one execution of a step. In a `repeat`, it also reads those of the rounds before. */
export function useStepCurves(
  run: RunDetail,
  step: StepView,
  execution: Execution | undefined,
): UseQueryResult<RunCurves, ErrorBody> {
  const { iteration = "", state = "", attempts = 0 } = execution ?? {};
  const round = !step.iterations && /^\d+$/.test(iteration) ? Number(iteration) : undefined;
  const iterations =
    round === undefined
      ? iteration
      : Array.from({ length: Math.min(round + 1, MAX_CURVES) }, (_, i) => round - i).join();
  return useQuery({
    ...curvesOf(run.id, { step: step.name, iterations }, LIVE.includes(state)),
    enabled: attempts > 0 && (iteration !== "" || !step.iterations),
  });
}
