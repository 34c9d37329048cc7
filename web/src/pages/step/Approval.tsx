import { useState } from "react";
import { api } from "../../api/client";
import type { ApprovalView, Verdict } from "../../api/schema";
import { useCan } from "../../api/session";
import { Button } from "../../parts/Button";
import { Problem } from "../../parts/Problem";
import { Time } from "../../parts/Time";

interface Props {
  run: string;
  step: string;
  iteration?: string;
}

/** The question of a step that waits for a person, with its answers. */
export function Approval({ run, step, iteration }: Props) {
  const { data, error } = api.useQuery("get", "/v1/approvals", {});
  const approval = data?.items.find(
    (item) => item.run === run && item.step === step && (item.iteration ?? "") === (iteration ?? ""),
  );
  if (!approval) return error && <Problem error={error} />;
  return (
    <div className="note waiting why">
      <b>{approval.message}</b>
      <p>
        Asked <Time at={approval.since} />
        {approval.until && (
          <>
            . Without a decision, the step fails <Time at={approval.until} />
          </>
        )}
        .
      </p>
      <Decision approval={approval} />
    </div>
  );
}

interface DecisionProps {
  approval: ApprovalView;
  onDecided?: () => void;
}

/** The answers that a person can give, with a note. */
export function Decision({ approval: { run, step, iteration, choices, message }, onDecided }: DecisionProps) {
  const [note, setNote] = useState("");
  const mayDecide = useCan("author");
  const decide = api.useMutation("post", "/v1/runs/{run}/steps/{step}/decision", { onSuccess: onDecided });
  if (!mayDecide) return null;
  const send = (verdict: Verdict, choice?: string) =>
    decide.mutate({ params: { path: { run, step } }, body: { verdict, choice, note, iteration } });
  return (
    <>
      <input
        className="field"
        placeholder="Note (optional)"
        aria-label={`Note on: ${message}`}
        value={note}
        onChange={(event) => setNote(event.target.value)}
      />
      <div className="buttons">
        {choices.map((choice) => (
          <Button key={choice} look="primary" busy={decide.isPending} onClick={() => send("approve", choice)}>
            {choice === "approve" ? "Approve" : choice}
          </Button>
        ))}
        <Button look="danger" busy={decide.isPending} onClick={() => send("reject")}>
          Reject
        </Button>
      </div>
    </>
  );
}
