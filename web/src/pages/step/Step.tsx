import { useParams } from "wouter";
import { useRun } from "../../api/run";
import { Card } from "../../parts/Card";
import { Empty } from "../../parts/Empty";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { RunCrumbs } from "../../parts/RunCrumbs";
import { LoopSummary } from "./LoopSummary";
import { StepView } from "./StepView";

/** A step on a page of its own, with room for long lines. */
export default function Step() {
  const { run: id = "", step: name = "" } = useParams();
  const { run, definition, error } = useRun(id);
  const step = run?.steps.find((step) => step.name === name);
  return (
    <Page title={step?.title ?? name} crumbs={run && <RunCrumbs run={run} href={`/runs/${id}?step=${name}`} />}>
      {error && <Problem error={error} />}
      {run && !step && <Empty title={`This run has no step ${name}`} />}
      {run && step && definition && (
        <Card>
          <StepView run={run} definition={definition} step={step} title={step.kind}>
            <LoopSummary run={id} step={step} />
          </StepView>
        </Card>
      )}
    </Page>
  );
}
