import { type ChangeEvent, useState } from "react";
import { api } from "../../api/client";
import { Confirm } from "../../parts/Dialog";
import { Problem } from "../../parts/Problem";
import { toast } from "../../parts/Toast";

/** Starts runs for times of the schedule in the past. */
export function BackfillForm({ workflow, onClose }: { workflow: string; onClose: () => void }) {
  const [days, setDays] = useState({ from: "", to: "" });
  const [parallel, setParallel] = useState(1);
  const start = api.useMutation("post", "/v1/workflows/{workflow}/backfills", {
    onSuccess: () => {
      onClose();
      toast("The backfill has started");
    },
    meta: { showsErrors: true },
  });
  const confirm = () => start.mutate({ params: { path: { workflow } }, body: { ...days, max_parallel: parallel } });
  const day = (name: "from" | "to") => ({
    className: "field",
    type: "date",
    required: true,
    value: days[name],
    onChange: (event: ChangeEvent<HTMLInputElement>) => setDays({ ...days, [name]: event.target.value }),
  });
  return (
    <Confirm
      title={`Backfill ${workflow}`}
      action="Start the runs"
      busy={start.isPending}
      onConfirm={confirm}
      onClose={onClose}
    >
      <div className="form">
        <p>
          Starts a run for each time of the schedule between two days, in the time zone of the schedule. Times that have
          a run already get no second one.
        </p>
        <label>
          First day
          <input {...day("from")} />
        </label>
        <label>
          Last day
          <input {...day("to")} />
        </label>
        <label>
          Runs at the same time
          <input
            className="field"
            type="number"
            min={1}
            required
            value={parallel}
            onChange={(event) => setParallel(event.target.valueAsNumber)}
          />
        </label>
        {start.error && <Problem error={start.error} />}
      </div>
    </Confirm>
  );
}
