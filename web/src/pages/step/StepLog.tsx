import { api } from "../../api/client";
import { Log } from "../../parts/log/Log";
import type { Task } from "../../parts/report/files";
import { useUrlValue } from "../../parts/url";
import { AttemptChoice } from "./AttemptChoice";
import type { Execution } from "./place";

interface Props {
  execution: Execution;
  /** `undefined`: no process has started. */
  task: Task | undefined;
}

/** The output of one attempt, by default of the newest one. */
export function StepLog({ execution, task }: Props) {
  const [chosenStream, setStream] = useUrlValue("stream");
  if (!task) {
    const text = execution.finished_at
      ? "No log, because its process did not start"
      : "The log appears when the step starts";
    return <p className="content muted">{text}</p>;
  }
  const stream = chosenStream || (execution.state === "failed" ? "stderr" : "stdout");
  return (
    <Log task={task.id} stream={stream === "stderr" ? "stderr" : "stdout"} live={task.isLive}>
      <AttemptChoice execution={execution} />
      <select
        className="field small"
        aria-label="Output"
        value={stream}
        onChange={(event) => setStream(event.target.value)}
      >
        <option value="stdout">Standard output</option>
        <option value="stderr">Standard error</option>
      </select>
      {!task.isLive && <MissingEnd task={task.id} />}
    </Log>
  );
}

function MissingEnd({ task }: { task: string }) {
  const logs = api.useQuery("get", "/v1/tasks/{task}/logs", { params: { path: { task } } });
  const missing = logs.data?.[0]?.missing;
  return missing ? <span role="status">Note: {missing}.</span> : null;
}
