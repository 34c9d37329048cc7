import { type MouseEvent, type ReactNode, useState } from "react";
import { api } from "../../../api/client";
import type { Repeat, WorkflowView } from "../../../api/schema";
import { Button } from "../../../parts/Button";
import { Confirm, Dialog } from "../../../parts/Dialog";
import { Problem } from "../../../parts/Problem";
import { formatPlural } from "../../../parts/amounts";
import { NO_OPTIONS, StartOptions } from "../../../parts/start/StartOptions";
import { Counts } from "./Counts";

const PATH = "/v1/workflows/{workflow}/backfills";
const META = { showsErrors: true };

const SELECTIONS: [Repeat | "", string][] = [
  ["", "Days without a run"],
  ["failed", "Failed and cancelled days"],
  ["stale", "Stale days (changed data)"],
  ["all", "All days"],
];

interface Props {
  workflow: WorkflowView;
  onClose: () => void;
}

/** Starts runs for times of the schedule in the past. It counts them first, and again after each change of the form. */
export function BackfillForm({ workflow: { name }, onClose }: Props): ReactNode {
  const [days, setDays] = useState({ from: "", to: "" });
  const [repeat, setRepeat] = useState<Repeat | "">("");
  const [parallel, setParallel] = useState("1");
  const [options, setOptions] = useState(NO_OPTIONS);
  const count = api.useMutation("post", PATH, { meta: META });
  const start = api.useMutation("post", PATH, { meta: META });
  const title = `Backfill ${name}`;
  if (start.data) {
    const { id, starts = [] } = start.data;
    const outcome = id ? `Backfill ${id} will start ${formatPlural(starts.length, "run")}.` : "No backfill has started.";
    return (
      <Dialog title={title} onClose={onClose}>
        <div className="content form" role="status">
          <b>{outcome}</b>
          <Counts result={start.data} />
        </div>
        <footer>
          <Button look="primary" autoFocus onClick={onClose}>
            Done
          </Button>
        </footer>
      </Dialog>
    );
  }

  const counted = count.data?.starts?.length ?? 0;
  const params = { path: { workflow: name } };
  const body = { ...days, repeat: repeat ? [repeat] : [], max_parallel: Number(parallel), ...options };
  const countRuns = ({ currentTarget }: MouseEvent<HTMLButtonElement>): void => {
    if (currentTarget.form?.reportValidity()) count.mutate({ params, body: { ...body, dry_run: true } });
  };
  const confirm = (): void => {
    if (counted > 0) start.mutate({ params, body });
  };
  const day = (end: "from" | "to", label: string): ReactNode => (
    <label>
      {label}
      <input
        className="field"
        type="date"
        required
        value={days[end]}
        onChange={({ target }) => setDays({ ...days, [end]: target.value })}
      />
    </label>
  );
  const error = start.error ?? count.error;
  return (
    <Confirm
      title={title}
      action={counted > 0 ? `Start ${formatPlural(counted, "run")}` : undefined}
      busy={start.isPending}
      onConfirm={confirm}
      onClose={onClose}
    >
      <fieldset className="form backfill" disabled={start.isPending} onChange={() => (count.reset(), start.reset())}>
        <p>Runs the deployed version for the times between two days, in the time zone of the schedule.</p>
        <div className="pair">
          {day("from", "First day")}
          {day("to", "Last day")}
        </div>
        <div className="pair">
          <label>
            Days to run
            <select className="field" value={repeat} onChange={({ target }) => setRepeat(target.value as Repeat | "")}>
              {SELECTIONS.map(([value, text]) => (
                <option key={value} value={value}>
                  {text}
                </option>
              ))}
            </select>
          </label>
          <label>
            Runs at the same time
            <input
              className="field"
              type="number"
              min={1}
              required
              value={parallel}
              onChange={({ target }) => setParallel(target.value)}
            />
          </label>
        </div>
        <StartOptions value={options} onChange={setOptions} hasTrigger />
        <p>
          <Button look={count.data ? undefined : "primary"} busy={count.isPending} onClick={countRuns}>
            Count the runs
          </Button>
        </p>
        <div className="form" role="status">
          {count.isPending && <p className="muted">Counting…</p>}
          {count.data && <Counts result={count.data} />}
        </div>
        {error && <Problem error={error} />}
      </fieldset>
    </Confirm>
  );
}
