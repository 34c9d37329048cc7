import { useState } from "react";
import { api } from "../../api/client";
import type { RunDetail, StepView } from "../../api/schema";
import { useCan } from "../../api/session";
import { Button } from "../../parts/Button";
import { Confirm } from "../../parts/Dialog";
import { whereItems } from "../../parts/cel";
import { isFunction } from "../../parts/dynamic";
import { isDone } from "../../parts/states";
import type { Execution } from "./place";

const SKIPPABLE = ["waiting", "activated", "ready", "requested", "failed", "timed_out", "upstream_failed"];

interface Props {
  run: RunDetail;
  step: StepView;
  execution: Execution;
}

export function StepActions({ run, step, execution: { state, iteration, items } }: Props) {
  const [isSkipping, setSkipping] = useState(false);
  const mayChange = useCan("author");
  const retry = api.useMutation("post", "/v1/runs/{run}/retry");
  const skip = api.useMutation("post", "/v1/runs/{run}/steps/{step}/skip", { onSuccess: () => setSkipping(false) });
  if (!mayChange) return null;
  const path = { run: run.id, step: step.name };
  const done = isDone(state);
  const isCall = Boolean(step.iterations) && run.steps.some(isFunction);
  const isInLoop = Object.keys(items).length > 0;
  // In nested loops, the server selects iterations of the outermost loop only.
  const isNested = iteration?.includes("-");
  const again = done || isCall ? { from: step.name } : isInLoop && !isNested ? { where: whereItems(items) } : {};
  return (
    <>
      {run.finished_at && state !== "upstream_failed" && (
        <Button busy={retry.isPending} onClick={() => retry.mutate({ params: { path }, body: again })}>
          {isCall
            ? "Retry from its first call"
            : !done
              ? "Retry"
              : isInLoop
                ? "Run the whole loop again"
                : "Retry from here"}
        </Button>
      )}
      {run.state !== "succeeded" && !isCall && !isFunction(step) && SKIPPABLE.includes(state) && (
        <Button onClick={() => setSkipping(true)}>Skip…</Button>
      )}
      {isSkipping && (
        <Confirm
          title={`Skip ${step.title}`}
          action="Skip the step"
          busy={skip.isPending}
          onConfirm={() => skip.mutate({ params: { path }, body: { iteration: isInLoop ? iteration : undefined } })}
          onClose={() => setSkipping(false)}
        >
          <p>The run continues as if the step had succeeded. It has no outputs, so steps that need them fail.</p>
        </Confirm>
      )}
    </>
  );
}
