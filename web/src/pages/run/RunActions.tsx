import { useState } from "react";
import { Link } from "wouter";
import { api } from "../../api/client";
import type { RunDetail } from "../../api/schema";
import { useCan } from "../../api/session";
import { Button } from "../../parts/Button";
import { Confirm } from "../../parts/Dialog";
import { useKeys } from "../../parts/keys";
import { StartForm } from "../../parts/start/StartForm";

/** The buttons for the state that the run is in. */
export function RunActions({ run }: { run: RunDetail }) {
  const [open, setOpen] = useState<"start" | "cancel">();
  const mayChange = useCan("author");
  const path = { run: run.id };
  const pause = api.useMutation("post", "/v1/runs/{run}/pause");
  const resume = api.useMutation("post", "/v1/runs/{run}/resume");
  const retry = api.useMutation("post", "/v1/runs/{run}/retry");
  const cancel = api.useMutation("post", "/v1/runs/{run}/cancel", { onSuccess: () => setOpen(undefined) });

  const isActive = !run.finished_at;
  const canRetry = ["failed", "cancelled", "stuck"].includes(run.state);
  const startRetry = () => retry.mutate({ params: { path }, body: {} });
  const togglePause = () =>
    run.paused ? resume.mutate({ params: { path } }) : pause.mutate({ params: { path }, body: {} });
  const keys = [];
  if (mayChange && canRetry) keys.push({ keys: "r", label: "Retry the run", run: startRetry });
  if (mayChange && isActive)
    keys.push({ keys: "p", label: run.paused ? "Resume the run" : "Pause the run", run: togglePause });
  useKeys(keys);

  const links = (
    <>
      <Link href={`/runs/${run.id}/code`} className="btn">
        Code
      </Link>
      <Link href={`/compare?runs=${run.id}`} className="btn">
        Compare
      </Link>
    </>
  );
  if (!mayChange) return links;
  return (
    <>
      {links}
      {isActive && (
        <Button busy={pause.isPending || resume.isPending} onClick={togglePause}>
          {run.paused ? "Resume" : "Pause"}
        </Button>
      )}
      <Button onClick={() => setOpen("start")}>Run again…</Button>
      {canRetry && (
        <Button look={run.state === "failed" ? undefined : "primary"} busy={retry.isPending} onClick={startRetry}>
          Retry
        </Button>
      )}
      {isActive && (
        <Button look="danger" onClick={() => setOpen("cancel")}>
          Cancel…
        </Button>
      )}
      {open === "start" && <StartForm workflow={run.workflow} again={run} onClose={() => setOpen(undefined)} />}
      {open === "cancel" && (
        <Confirm
          title={`Cancel this run of ${run.workflow}`}
          action="Cancel the run"
          danger
          busy={cancel.isPending}
          onConfirm={() => cancel.mutate({ params: { path }, body: {} })}
          onClose={() => setOpen(undefined)}
        >
          <p>Its tasks are killed. You can retry the run later: steps that have succeeded do not run again.</p>
        </Confirm>
      )}
    </>
  );
}
