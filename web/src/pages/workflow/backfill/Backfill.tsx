import type { ReactNode } from "react";
import { api } from "../../../api/client";
import type { BackfillView } from "../../../api/schema";
import { useCan } from "../../../api/session";
import { Button } from "../../../parts/Button";
import { Fact } from "../../../parts/Fact";
import { toast } from "../../../parts/Toast";
import { formatDate } from "../../../parts/zoned";
import { dateIn } from "../days/period";

interface Props {
  workflow: string;
  /** The zone of the schedule. */
  zone: string;
  backfill: BackfillView;
}

/** The progress of a backfill, with the button that stops it. */
export function Backfill({ workflow, zone, backfill: { id, from, to, total, started, running } }: Props): ReactNode {
  const mayStop = useCan("author");
  const stop = api.useMutation("delete", "/v1/workflows/{workflow}/backfills", {
    onSuccess: () => toast("The backfill starts no more runs. Its active runs continue."),
  });
  return (
    <Fact name={`Backfill ${id ?? ""}`}>
      {[from, to].map((time) => formatDate(dateIn(zone, Date.parse(time)))).join(" to ")}
      <span className="strip" aria-hidden>
        <i className="s-succeeded" style={{ width: `${(100 * (started - running)) / total}%` }} />
        <i className="s-running" style={{ width: `${(100 * running) / total}%` }} />
      </span>
      {started} of {total} started, {running} running{" "}
      {mayStop && (
        <Button
          look="quiet"
          busy={stop.isPending}
          onClick={() => stop.mutate({ params: { path: { workflow }, query: { id } } })}
        >
          {/* A backfill of release 0.6 has no id. */}
          Stop {id ? <span className="hidden">backfill {id}</span> : "all backfills"}
        </Button>
      )}
    </Fact>
  );
}
