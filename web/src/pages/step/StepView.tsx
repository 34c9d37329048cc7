import { type ReactNode, Suspense, lazy, useState } from "react";
import type { Definition, Program, RunDetail, StepView as StepSummary } from "../../api/schema";
import { Problem } from "../../parts/Problem";
import { StateChip } from "../../parts/StateChip";
import { type TabContent, Tabs } from "../../parts/Tabs";
import { isFunction } from "../../parts/dynamic";
import { stepState } from "../../parts/states";
import { useUrlValue } from "../../parts/url";
import { bestTrialOf } from "../loop/best";
import { hasEnded, statusOf } from "../loop/trials";
import { Data, hasResults } from "./Data";
import { Resources } from "./Resources";
import { StepActions } from "./StepActions";
import { StepLog } from "./StepLog";
import { StepReport, useReport } from "./StepReport";
import { Training } from "./Training";
import { Why } from "./Why";
import { formatItems, stepNamed, taskOf, useExecution } from "./place";
import { useStepCurves } from "./useStepCurves";
import "./step.css";

const StepCurves = lazy(() => import("./StepCurves"));

const WITHOUT_TASK: (Program | undefined)[] = [
  "approval",
  "wait_for",
  "noop",
  "workflow",
  "best_trial",
  "alias",
  "promote",
];

interface Props {
  run: RunDetail;
  definition: Definition;
  step: StepSummary;
  title: ReactNode;
  /** Set if the page shows the failure in another place. */
  hidesWhy?: boolean;
  /** Shows all parts at once, instead of tabs. The page shows the curves itself. */
  isStacked?: boolean;
  /** Below the title. */
  children?: ReactNode;
}

/** Everything about a step: why it failed or waits, its report, its log, its curves, its data and its resources. */
export function StepView({ run, definition, step, title, hidesWhy, isStacked, children }: Props) {
  const [iteration] = useUrlValue("iteration");
  const [attempt] = useUrlValue("attempt");
  const [rank] = useUrlValue("rank");
  const [tab, setTab] = useUrlValue("tab");
  // If the step succeeds later, the log stays open.
  const [hadSucceeded] = useState(step.state === "succeeded");
  const { execution, error } = useExecution(run, step, iteration || (bestTrialOf(definition, run, step.name) ?? ""));
  const settings = stepNamed(definition, step.name);
  const hasTask = !WITHOUT_TASK.includes(step.program);
  const task = execution && hasTask ? taskOf(run.id, step.name, execution, { attempt, rank }) : undefined;
  // Only the newest attempt tells whether it has a report.
  const mayHaveReport = execution?.has_report || (attempt && Number(attempt) !== execution?.attempts);
  const { content: report, isLoading } = useReport(mayHaveReport ? task : undefined);
  const curves = useStepCurves(run, step, hasTask ? execution : undefined);
  const first = !hadSucceeded ? "log" : report ? "report" : execution && hasResults(execution) ? "data" : "log";
  const tabs: TabContent[] = [];
  if (execution && settings && (tab || !hadSucceeded || !isLoading)) {
    if (task && report) {
      tabs.push({
        id: "report",
        title: "Report",
        content: () => <StepReport execution={execution} task={task} content={report} />,
      });
    }
    if (hasTask)
      tabs.push({
        id: "log",
        title: "Log",
        content: () => <StepLog execution={execution} task={task} />,
      });
    if (!isStacked && (curves.data?.curves.length || (tab === "curves" && (curves.isLoading || curves.error)))) {
      tabs.push({
        id: "curves",
        title: "Curves",
        content: () =>
          curves.data ? (
            <Suspense>
              {curves.data.missing && <p className="note waiting">{curves.data.missing}</p>}
              <StepCurves curves={curves.data.curves} execution={execution} />
            </Suspense>
          ) : (
            curves.error && <Problem error={curves.error} />
          ),
      });
    }
    tabs.push({
      id: "data",
      title: "Inputs and outputs",
      content: () => <Data isCall={run.steps.some(isFunction)} settings={settings} execution={execution} />,
    });
    if (hasTask) {
      tabs.push({
        id: "resources",
        title: "Resources",
        content: () => <Resources settings={settings} step={step} execution={execution} />,
      });
    }
  }
  const items = execution && formatItems(execution.items);
  return (
    <div className="step-view">
      <header>
        <h2 className="cut">{title}</h2>
        {execution && (
          <StateChip
            state={statusOf(
              { ...execution, state: stepState({ ...execution, program: step.program }) },
              hasEnded(run, step),
            )}
          />
        )}
        <span className="grow" />
        {execution && <StepActions run={run} step={step} execution={execution} />}
      </header>
      {items && (
        <p className="items soft cut" title={items}>
          {items}
        </p>
      )}
      {execution?.reuse && <p className="reuse soft">{execution.reuse}</p>}
      {children}
      {error !== null && <Problem error={error} />}
      {execution && settings && !hidesWhy && <Why run={run} step={step} settings={settings} execution={execution} />}
      {execution && settings && <Training run={run.id} settings={settings} execution={execution} />}
      {isStacked &&
        tabs.map(({ id, title, content }) => (
          <div key={id} className="part">
            {id !== "data" && id !== "log" && <h3>{title}</h3>}
            {content()}
          </div>
        ))}
      {!isStacked && tabs.length > 0 && (
        <Tabs label={`Details of ${step.title}`} tabs={tabs} open={tab || first} onOpen={setTab} />
      )}
    </div>
  );
}
