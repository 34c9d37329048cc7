import { type ReactNode, useState } from "react";
import type { Definition, RunDetail, StepView } from "../../../api/schema";
import { useCan } from "../../../api/session";
import { Button } from "../../../parts/Button";
import { useUrlValue } from "../../../parts/url";
import { bestTrialOf } from "../../loop/best";
import { useExecution } from "../../step/place";
import { PromoteForm } from "./PromoteForm";
import { type Promoted, promotedBy } from "./promoted";
import { type Result, resultsOf } from "./results";

interface Props {
  run: RunDetail;
  definition: Definition;
  /** The step in the panel of the page. */
  step: StepView;
}

/** The button that lets an alias name a result of the run. */
export function Promote({ run, definition, step }: Props): ReactNode {
  // The choices must not change while the dialog is open.
  const [offered, setOffered] = useState<(Promoted | Result)[]>();
  const [chosen] = useUrlValue("step");
  const [iteration] = useUrlValue("iteration");
  const { execution } = useExecution(run, step, iteration || (bestTrialOf(definition, run, step.name) ?? ""));
  const others = resultsOf(run, definition, execution && { step, execution, isChosen: chosen === step.name });
  const results = [...promotedBy(run, definition), ...others];
  if (!useCan("author")) return null;
  return (
    <>
      {results.length > 0 && (
        <Button busy={!execution} onClick={() => setOffered(results)}>
          Promote…
        </Button>
      )}
      {offered && <PromoteForm run={run} results={offered} onClose={() => setOffered(undefined)} />}
    </>
  );
}
