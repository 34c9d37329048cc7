import { api } from "../../api/client";
import type { RunDetail, Step, StepView } from "../../api/schema";
import { useCan } from "../../api/session";
import { Button } from "../../parts/Button";
import { Problem } from "../../parts/Problem";
import { Explanation, Prose } from "../../parts/Prose";
import { Time } from "../../parts/Time";
import { iterationNoun } from "../../parts/dynamic";
import { stepState } from "../../parts/states";
import { Approval } from "./Approval";
import { Progress } from "./Progress";
import { Signal } from "./Signal";
import type { Execution } from "./place";
import { formatPlural } from "../../parts/amounts";

/** The queue changes without events of the run. */
const REFRESH_MS = 5000;
const WAITING = [
  "waiting",
  "activated",
  "ready",
  "requested",
  "launching",
  "unreachable",
  "signal",
  "suspended",
  "data",
];

interface Props {
  run: RunDetail;
  step: StepView;
  settings: Step;
  execution: Execution;
}

/** Why a step failed or is not running, with the action that helps. A running step shows its progress. */
export function Why(props: Props) {
  const { run, step, execution } = props;
  const state = stepState({ ...execution, program: step.program });
  if (execution.error && ["failed", "timed_out", "killed"].includes(state)) return <Failure {...props} />;
  if (run.finished_at) return null;
  if (state === "approval") return <Approval run={run.id} step={step.name} iteration={execution.iteration} />;
  const attempt = run.live.find(
    (live) => live.step === step.name && (live.iteration ?? "") === (execution.iteration ?? ""),
  );
  // A step downloads its inputs while it starts.
  if (WAITING.includes(state) && !(state === "launching" && attempt?.message)) return <Waiting {...props} />;
  return attempt ? <Progress attempt={attempt} /> : null;
}

/** The error of a Python function begins with its line and its cause. */
export const PLACE_OF_ERROR = /^\S+:\d+: (?!\w*Warning: )/;

export function Failure({ run, step, execution: { error, attempts, iteration } }: Omit<Props, "settings">) {
  const [cause, ...details] = (error ?? "").split("\n");
  const { data: changes } = api.useQuery(
    "get",
    "/v1/runs/{run}/changes",
    { params: { path: { run: run.id } } },
    { enabled: run.state === "failed" },
  );
  const history = changes?.failed.find((failed) => failed.step === step.name);
  const others = (step.iterations?.failed ?? 0) - 1;
  return (
    <div className="note failed why">
      <b>
        {attempts > 1 && `Attempt ${attempts} `}failed: <Prose text={cause ?? ""} />
      </b>
      {details.length > 0 && (
        <pre tabIndex={0} className={PLACE_OF_ERROR.test(details[0]!) ? "from-start" : undefined}>
          {details.join("\n")}
        </pre>
      )}
      {iteration !== undefined && others > 0 && (
        <p>{formatPlural(others, `other ${iterationNoun(run.steps)}`)} failed too.</p>
      )}
      {history && history.runs > 0 && (
        <p>
          It succeeded in {history.succeeded} of {formatPlural(history.runs, "recent run")}
          {history.last_success && (
            <>
              , last <Time at={history.last_success} />
            </>
          )}
          .
        </p>
      )}
    </div>
  );
}

function Waiting({ run, step, settings: { kind }, execution: { iteration } }: Props) {
  const mayResume = useCan("author");
  const { data, error } = api.useQuery(
    "get",
    "/v1/runs/{run}/steps/{step}/explain",
    { params: { path: { run: run.id, step: step.name }, query: { iteration } } },
    { refetchInterval: REFRESH_MS },
  );
  const resume = api.useMutation("post", "/v1/runs/{run}/resume");
  if (!data) return error && <Problem error={error} />;
  const reasons = data.reasons?.filter(({ text }) => !data.summary.includes(text)) ?? [];
  return (
    <div className="note waiting why">
      <b>
        <Explanation text={data.summary} />
      </b>
      <ul>
        {reasons.map(({ text, agents }) => (
          <li key={text}>
            <Prose text={text} />
            {agents > 0 && ` (${formatPlural(agents, "agent")})`}
          </li>
        ))}
        {data.would_fit?.map((change) => (
          <li key={change}>{change}</li>
        ))}
      </ul>
      {typeof kind === "object" && "signal" in kind && <Signal name={kind.signal.name} />}
      {run.paused && mayResume && (
        <Button busy={resume.isPending} onClick={() => resume.mutate({ params: { path: { run: run.id } } })}>
          Resume the run
        </Button>
      )}
    </div>
  );
}
