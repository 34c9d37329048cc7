import { useState } from "react";
import { api } from "../../api/client";
import type { WorkflowView } from "../../api/schema";
import { useCan } from "../../api/session";
import { Button } from "../../parts/Button";
import { Confirm } from "../../parts/Dialog";
import { StartForm } from "../../parts/start/StartForm";
import { BackfillForm } from "./backfill/BackfillForm";

export function WorkflowActions({ workflow }: { workflow: WorkflowView }) {
  const { name, paused, schedule, triggers = [] } = workflow;
  const [open, setOpen] = useState<"start" | "pause" | "backfill">();
  const [note, setNote] = useState("");
  const mayChange = useCan("author");
  const path = { workflow: name };
  const close = () => setOpen(undefined);
  const pause = api.useMutation("post", "/v1/workflows/{workflow}/pause", { onSuccess: close });
  const resume = api.useMutation("post", "/v1/workflows/{workflow}/resume");
  if (!mayChange) return null;
  const startsItself = Boolean(schedule) || triggers.length > 0;
  return (
    <>
      {paused && (
        <Button busy={resume.isPending} onClick={() => resume.mutate({ params: { path } })}>
          Resume
        </Button>
      )}
      {!paused && startsItself && <Button onClick={() => setOpen("pause")}>Pause…</Button>}
      {schedule && <Button onClick={() => setOpen("backfill")}>Backfill…</Button>}
      <Button look="primary" onClick={() => setOpen("start")}>
        Run…
      </Button>
      {open === "start" && <StartForm workflow={name} onClose={close} />}
      {open === "backfill" && <BackfillForm workflow={workflow} onClose={close} />}
      {open === "pause" && (
        <Confirm
          title={`Pause ${name}`}
          action="Pause it"
          busy={pause.isPending}
          onConfirm={() => pause.mutate({ params: { path }, body: { note } })}
          onClose={close}
        >
          <div className="form">
            <p>
              The schedule and events start no runs until you resume the workflow. You can still start runs by hand.
              Active runs continue.
            </p>
            <label>
              Reason, for others (optional)
              <input className="field" value={note} onChange={(event) => setNote(event.target.value)} />
            </label>
          </div>
        </Confirm>
      )}
    </>
  );
}
