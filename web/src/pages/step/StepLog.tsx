import { useEffect, useRef } from "react";
import { api } from "../../api/client";
import type { LogView } from "../../api/schema";
import { Select } from "../../parts/Select";
import { Log } from "../../parts/log/Log";
import { MAX_MERGED } from "../../parts/log/merge";
import type { LogId } from "../../parts/log/read";
import type { Task } from "../../parts/report/files";
import { useUrlValue } from "../../parts/url";
import { AttemptChoice } from "./AttemptChoice";
import type { Execution } from "./place";

const REFRESH_MS = 5000;
const NAMES = { both: "All output", stdout: "Standard output", stderr: "Standard error" };

interface Props {
  execution: Execution;
  /** `undefined`: no process has started. */
  task: Task | undefined;
}

/** The output of one attempt, by default of the newest one. */
export function StepLog({ execution, task }: Props) {
  if (!task) {
    const text = execution.finished_at
      ? "No log, because its process did not start"
      : "The log appears when the step starts";
    return <p className="content muted">{text}</p>;
  }
  return <TaskLog execution={execution} task={task} />;
}

function TaskLog({ execution, task }: { execution: Execution; task: Task }) {
  const [chosen, setChosen] = useUrlValue("stream");
  const {
    data: logs = [],
    isLoading,
    refetch,
  } = api.useQuery(
    "get",
    "/v1/tasks/{task}/logs",
    { params: { path: { task: task.id } } },
    { refetchInterval: task.isLive && REFRESH_MS },
  );
  const wasLive = useRef(task.isLive);
  useEffect(() => {
    if (wasLive.current && !task.isLive) void refetch();
    wasLive.current = task.isLive;
  }, [task.isLive, refetch]);
  if (isLoading) return null;
  const streams = streamsOf(logs, execution.state === "failed");
  const stream = streams.find((name) => name === chosen) ?? streams[0]!;
  const missing = !task.isLive && logs[0]?.missing;
  return (
    <Log task={task.id} stream={stream} live={task.isLive}>
      <AttemptChoice execution={execution} />
      <Select
        label="Output"
        options={streams.map((name) => [name, NAMES[name]])}
        value={stream}
        onChange={setChosen}
        isSmall
      />
      {missing && <span role="status">Note: {missing}.</span>}
    </Log>
  );
}

/** Returns the views of a log, the most useful one first. */
function streamsOf(logs: LogView[], hasFailed: boolean): LogId["stream"][] {
  const has = (name: string) => logs.some(({ stream, bytes }) => stream === name && bytes > 0);
  const single: LogId["stream"][] =
    has("stderr") && (hasFailed || !has("stdout")) ? ["stderr", "stdout"] : ["stdout", "stderr"];
  return logs.reduce((sum, { bytes }) => sum + bytes, 0) <= MAX_MERGED ? ["both", ...single] : single;
}
