import { useRef, useState } from "react";
import { Link, useParams, useSearchParams } from "wouter";
import { useRun } from "../../api/run";
import type { Definition, RunDetail, StepView as StepSummary } from "../../api/schema";
import { Card } from "../../parts/Card";
import { CopyButton } from "../../parts/CopyButton";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { RunTime, describeWhen } from "../../parts/RunTime";
import { StateChip } from "../../parts/StateChip";
import { Duration, Time } from "../../parts/Time";
import { formatPlural } from "../../parts/amounts";
import { formatDuration } from "../../parts/durations";
import { countCalls, isFunction } from "../../parts/dynamic";
import { workflowOf } from "../../parts/ids";
import { useKeys } from "../../parts/keys";
import { isDone, stateOf, stepState } from "../../parts/states";
import { namedTimeOf } from "../../parts/zoned";
import { loopsAround } from "../loop/loops";
import { LoopSummary } from "../step/LoopSummary";
import { StepView } from "../step/StepView";
import { selectStep } from "../step/place";
import { Changes } from "./Changes";
import { Cost } from "./Cost";
import { Flow } from "./Flow";
import { History } from "./History";
import { Legend } from "./Legend";
import { Origin } from "./Origin";
import { Reports } from "./Reports";
import { RunActions } from "./RunActions";
import { RunData } from "./RunData";
import { RunWait } from "./RunWait";
import { Timeline } from "./Timeline";
import { Answer } from "./answer/Answer";
import { causeOf, searchesOf } from "./answer/subjects";
import { Promote } from "./promote/Promote";
import "./run.css";

export default function Run() {
  const { run: id = "" } = useParams();
  const { run, definition, error } = useRun(id);
  const [params, setParams] = useSearchParams();
  const selected =
    run && (run.steps.find((step) => step.name === params.get("step")) ?? mostInteresting(run, definition));
  const [isLinkToStep] = useState(params.has("step"));
  const panelRef = useRef<HTMLDivElement>(null);
  const open = (step: string, iteration: string) => {
    setParams([...selectStep(params, step), ["iteration", iteration]], { replace: true });
    // In a single column, the panel is further down.
    if (getComputedStyle(panelRef.current!).position !== "sticky") panelRef.current!.scrollIntoView();
  };

  const select = (offset: number) => {
    if (!run || !selected) return;
    const next = run.steps[run.steps.indexOf(selected) + offset];
    if (next) setParams(selectStep(params, next.name), { replace: true });
  };
  useKeys([
    { keys: "j", label: "Next step", run: () => select(1) },
    { keys: "k", label: "Previous step", run: () => select(-1) },
  ]);

  // A run without a readable definition has no flow, but it can be cancelled.
  const name = run?.workflow || workflowOf(id);
  if (!run || (!definition && !error)) {
    return (
      <Page title={name} crumbs="Workflows">
        {error && <Problem error={error} />}
      </Page>
    );
  }
  // A graph of one box would say nothing, so the step gets the whole page.
  const isSingle =
    run.steps.length === 1 &&
    definition &&
    selected &&
    !isFunction(selected) &&
    loopsAround(definition, selected.name).length === 0;
  const panel = selected && definition && (
    <div key="step" ref={panelRef} className="card panel">
      <StepView
        key={selected.name}
        run={run}
        definition={definition}
        step={selected}
        isStacked={isSingle}
        hidesWhy={selected === causeOf(run) && !params.has("iteration")}
        title={<Link href={`/runs/${id}/steps/${selected.name}`}>{selected.title}</Link>}
      >
        <LoopSummary run={id} step={selected} />
      </StepView>
    </div>
  );
  const flow = definition && !isSingle && (
    <Card key="flow" title="Flow" actions={<Legend />} className="flow-card">
      <Flow definition={definition} run={run} selected={selected?.name} />
    </Card>
  );
  const answer = definition && <Answer key="answer" run={run} definition={definition} onOpen={open} />;
  const changes = run.state === "failed" && <Changes key="changes" run={id} definition={definition} />;
  const overview = (
    <div key="overview" className="overview">
      {!isSingle && changes}
      {!isSingle && <Reports run={run} />}
      <Timeline run={run} />
      {!isSingle && <RunData run={run} />}
      <Cost key={id} run={run} />
      <History run={id} />
    </div>
  );
  // This is the order for the keyboard and on phones.
  const isPanelFirst = (isLinkToStep && !isSingle) || run.steps.some((step) => stepState(step) === "approval");
  const parts =
    run.state === "failed"
      ? [answer, isSingle && changes, panel, flow]
      : isPanelFirst
        ? [flow, panel, answer]
        : [answer, flow, panel];
  return (
    <Page
      title={name}
      className="run"
      crumbs={
        <>
          <Link href="/workflows">Workflows</Link> / <Link href={`/workflows/${name}`}>{name}</Link> / run{" "}
          {describeWhen(run)} <CopyButton text={id} label="the id of the run" />
        </>
      }
      info={<Summary run={run} />}
      actions={
        <>
          {definition && selected && <Promote run={run} definition={definition} step={selected} />}
          <RunActions run={run} />
        </>
      }
    >
      <Origin run={run} />
      {error && <Problem error={error} />}
      <RunWait run={run} />
      {run.warnings?.map((text) => (
        <p key={text} className="note waiting">
          <b>Warning:</b> {text}
        </p>
      ))}
      {run.undelivered?.map(({ type, target, error }) => (
        <p key={type + target} className="note waiting">
          {target} did not accept the notification {type}: {error}
        </p>
      ))}
      <div className={isSingle ? "single-step stack" : "columns"}>{[...parts, overview]}</div>
    </Page>
  );
}

/** Returns what people want to see first: a failure, then a question to them, then what runs, then a search. */
function mostInteresting(run: RunDetail, definition?: Definition): StepSummary | undefined {
  const { steps } = run;
  // A dynamic function can catch the failures of its calls, and shows the others itself.
  const caller = steps.find((step) => isFunction(step) && step.attempts > 0);
  if (caller) return steps.find((step) => stepState(step) === "approval") ?? caller;
  const looks = steps.map((step) => stateOf(stepState(step)).look);
  const found = (["failed", "waiting", "running"] as const)
    .map((look) => looks.indexOf(look))
    .find((index) => index >= 0);
  return causeOf(run) ?? steps[found ?? -1] ?? (definition && searchesOf(run, definition)[0]) ?? steps.at(-1);
}

function Summary({ run }: { run: RunDetail }) {
  const done = run.steps.filter((step) => isDone(step.state)).length;
  const calls = countCalls(run.steps, "total");
  const { remaining_s, started_at, finished_at } = run;
  const time = namedTimeOf(run);
  return (
    <>
      <StateChip state={run.state} />
      <span className="soft num">
        {time && (
          <>
            for <RunTime time={time} /> ·{" "}
          </>
        )}
        {run.steps.some(isFunction)
          ? formatPlural(calls, "call")
          : `${done} of ${formatPlural(run.steps.length, "step")}`}
        {started_at && (
          <>
            {" "}
            · started <Time at={started_at} /> · <Duration from={started_at} to={finished_at} />
          </>
        )}
        {typeof remaining_s === "number" && !finished_at && ` · about ${formatDuration(remaining_s * 1000)} left`}
        {run.cancelling && " · stopping its tasks"}
      </span>
    </>
  );
}
