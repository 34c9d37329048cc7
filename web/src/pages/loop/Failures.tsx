import { useState } from "react";
import { api } from "../../api/client";
import type { FailureGroup, RunDetail } from "../../api/schema";
import { Button } from "../../parts/Button";
import { Card } from "../../parts/Card";
import { Problem } from "../../parts/Problem";
import { Time } from "../../parts/Time";
import { formatCount } from "../../parts/amounts";
import { isFunction } from "../../parts/dynamic";
import { formatItems } from "../step/place";
import { RetryMany, canRetry } from "./RetryMany";
import { whereFailed } from "./loops";

const FIRST = 4;

interface Props {
  run: RunDetail;
  step: string;
  within: string;
  onOpen: (iteration: string) => void;
  /** Lists the iterations of a group. */
  onShow: (where: string) => void;
}

/** Failures by cause, the most frequent first. */
export function Failures({ run, step, within, onOpen, onShow }: Props) {
  const [showsAll, setShowsAll] = useState(false);
  const { data, error } = api.useQuery("get", "/v1/runs/{run}/steps/{step}/failures", {
    params: { path: { run: run.id, step }, query: { within } },
  });
  if (!data) return error && <Problem error={error} />;
  const { groups, others } = data;
  return (
    <Card
      title="Failures by cause"
      className="failures"
      actions={
        groups.length > 0 &&
        !canRetry(run) &&
        !run.steps.some(isFunction) && <span className="muted">Retry them when the run has ended</span>
      }
    >
      {groups.length === 0 && <p className="content muted">Nothing has failed{run.finished_at ? "" : " so far"}.</p>}
      <ul>
        {groups.slice(0, showsAll ? undefined : FIRST).map((group) => (
          <li key={group.cause}>
            <button
              type="button"
              className="link bad"
              aria-label={`List all ${group.count}`}
              onClick={() => onShow(whereFailed(group))}
            >
              {formatCount(group.count)} ×
            </button>
            <div>
              <code>{group.cause || "No message"}</code>
              <p className="muted">
                <Common group={group} />
              </p>
            </div>
            <span className="buttons">
              <Button onClick={() => onOpen(group.iteration)}>Open one</Button>
              <RetryMany run={run} step={step} within={within} where={whereFailed(group)} />
            </span>
          </li>
        ))}
      </ul>
      {(groups.length > FIRST || others > 0) && (
        <p className="content">
          {groups.length > FIRST && !showsAll && (
            <Button onClick={() => setShowsAll(true)}>Show all {groups.length} causes</Button>
          )}
          {others > 0 && <span className="muted"> {formatCount(others)} failed for other causes.</span>}
        </p>
      )}
    </Card>
  );
}

/** What the iterations of a group have in common. */
function Common({ group: { count, iteration, items, common, host, first_at, last_at } }: { group: FailureGroup }) {
  const variables = common ? `all with ${formatItems(common)}` : `different ${Object.keys(items).join(", ")}`;
  return (
    <>
      {Object.keys(items).length === 0 ? `like call ${iteration}` : count === 1 ? formatItems(items) : variables}
      {host && ` · on ${host}`}
      {first_at && (
        <>
          {" · "}
          {count > 1 && "first "}
          <Time at={first_at} />
        </>
      )}
      {count > 1 && last_at && (
        <>
          , last <Time at={last_at} />
        </>
      )}
    </>
  );
}
