import { type ReactNode, useState } from "react";
import { Link } from "wouter";
import { api } from "../../../api/client";
import type { DayView } from "../../../api/schema";
import { useCan } from "../../../api/session";
import { Confirm } from "../../../parts/Dialog";
import { Fact } from "../../../parts/Fact";
import { Problem } from "../../../parts/Problem";
import { StateChip } from "../../../parts/StateChip";
import { toast } from "../../../parts/Toast";
import { formatPlural } from "../../../parts/amounts";
import { NO_OPTIONS, StartOptions } from "../../../parts/start/StartOptions";
import { useRequestKey } from "../../../parts/start/useRequestKey";
import { formatZoned } from "../../../parts/zoned";
import { dayStateOf } from "./dayStates";

interface Props {
  workflow: string;
  day: DayView;
  onClose: () => void;
}

/** Shows one time of a schedule, and lets an author start or repeat it. */
export function DayDialog({ workflow, day: { time, state, run, repeats, note }, onClose }: Props): ReactNode {
  const [options, setOptions] = useState(NO_OPTIONS);
  const keyOf = useRequestKey();
  const mayStart = useCan("author") && state !== "running" && state !== "queued";
  const isRepeat = state !== "missing" && state !== "skipped";
  const start = api.useMutation("post", "/v1/workflows/{workflow}/runs", {
    meta: { showsErrors: true },
    onSuccess: () => {
      toast(`The run for ${formatZoned(time)} has started`);
      onClose();
    },
  });
  const confirm = (): void =>
    start.mutate({ params: { path: { workflow } }, body: { at: time, ...options, key: keyOf(options) } });
  return (
    <Confirm
      title={`${workflow} for ${formatZoned(time)}`}
      action={mayStart ? (isRepeat ? "Repeat the run" : "Start the run") : undefined}
      busy={start.isPending}
      onConfirm={confirm}
      onClose={onClose}
    >
      <div className="form">
        <dl className="facts">
          <Fact name="State">
            <StateChip state={dayStateOf(state)} />
          </Fact>
          {run && (
            <Fact name="Run">
              <Link href={`/runs/${run}`} className="ref">
                {run}
              </Link>
            </Fact>
          )}
          {!run && isRepeat && state !== "queued" && <Fact name="Run">expired</Fact>}
          {repeats > 0 && <Fact name="Repeated">{formatPlural(repeats, "time")}</Fact>}
          {note && <Fact name="Note">{note}</Fact>}
        </dl>
        {mayStart && (
          <>
            <p className="soft">
              A new run gets this time and the deployed version, and becomes the outcome of this day.
              {run && " It keeps the parameters that the earlier run was given."}
              {run && !options.force && " It reuses the steps that have not changed."}
            </p>
            <StartOptions value={options} onChange={setOptions} hasTrigger={isRepeat} />
          </>
        )}
        {start.error && <Problem error={start.error} />}
      </div>
    </Confirm>
  );
}
