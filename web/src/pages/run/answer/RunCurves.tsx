import type { ReactNode } from "react";
import type { RunDetail, StepView } from "../../../api/schema";
import { Card } from "../../../parts/Card";
import { Problem } from "../../../parts/Problem";
import { useLogScale } from "../../../parts/plot/Curves";
import LoopCurves from "../../loop/LoopCurves";
import StepCurves from "../../step/StepCurves";
import { useExecution } from "../../step/place";
import { useStepCurves } from "../../step/useStepCurves";
import type { AnswerProps } from "./subjects";
import "../../loop/loop.css";

/** All metrics of a single training, or one metric of the iterations of a loop. */
export default function RunCurves({ run, step, onOpen }: AnswerProps & { step: StepView }): ReactNode {
  if ((step.iterations?.total ?? 1) === 1) return <Single run={run} step={step} />;
  return <LoopCurves run={run} step={step.name} within="" onOpen={(iteration) => onOpen(step.name, iteration)} />;
}

function Single({ run, step }: { run: RunDetail; step: StepView }) {
  const { execution } = useExecution(run, step, "");
  const { data, error } = useStepCurves(run, step, execution);
  const { logSwitch } = useLogScale();
  if (!execution || !data) return error && <Problem error={error} />;
  return (
    <Card
      title={`Curves of ${step.title}`}
      className="run-curves"
      actions={data.curves.some(({ logged }) => logged > 1) && logSwitch}
    >
      {data.missing && <p className="note waiting">{data.missing}</p>}
      <StepCurves curves={data.curves} execution={execution} hasSwitch={false} />
    </Card>
  );
}
