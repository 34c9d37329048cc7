import { Link } from "wouter";
import { api } from "../../api/client";
import type { Trigger, WorkflowView } from "../../api/schema";
import { Card } from "../../parts/Card";
import { Fact } from "../../parts/Fact";
import { Time } from "../../parts/Time";
import { formatPlural } from "../../parts/amounts";
import { Backfill } from "./backfill/Backfill";
import { zoneOf } from "./days/period";

const NEXT_TIMES = 4;

/** What starts runs of the workflow: its schedule, events and backfills. */
export function Starts({
  workflow: { name, schedule, triggers = [], paused, backfills = [] },
}: {
  workflow: WorkflowView;
}) {
  const { data } = api.useQuery(
    "get",
    "/v1/workflows/{workflow}/schedule",
    { params: { path: { workflow: name }, query: { limit: NEXT_TIMES } } },
    { enabled: Boolean(schedule && !paused) },
  );
  return (
    <Card title="Starts">
      <dl className="facts content">
        {!schedule && triggers.length === 0 && <Fact name="Starts">only by hand</Fact>}
        {schedule && <Fact name="Schedule">{schedule.times}</Fact>}
        {schedule && (
          <Fact name="Next runs">
            {paused ? "none, the workflow is paused" : data?.next.map((at) => <p key={at}>{<Time at={at} />}</p>)}
          </Fact>
        )}
        {schedule && schedule.waiting > 0 && (
          <Fact name="Waiting">{formatPlural(schedule.waiting, "run")}, until the previous one has ended</Fact>
        )}
        {schedule?.omitted && (
          <Fact name="Left out">
            <Time at={schedule.omitted.time} />,{" "}
            {schedule.omitted.reason === "overlap" ? "the previous run was still active" : "no coordinator was up"}
          </Fact>
        )}
        {triggers.map((trigger) => (
          <Fact key={JSON.stringify(trigger)} name="Runs after">
            <Event trigger={trigger} />
          </Fact>
        ))}
        {backfills.map((backfill) => (
          <Backfill
            key={`${backfill.id} ${backfill.from} ${backfill.to}`}
            workflow={name}
            zone={zoneOf(schedule?.times ?? "")}
            backfill={backfill}
          />
        ))}
      </dl>
    </Card>
  );
}

function Event({ trigger }: { trigger: Trigger }) {
  if ("signal" in trigger) return <>the signal {trigger.signal}</>;
  if ("shared_artifact" in trigger) {
    const { name, owner } = trigger.shared_artifact;
    return (
      <>
        <Event trigger={{ artifact: name }} /> of {owner || "the default owner"}
      </>
    );
  }
  if ("artifact" in trigger) {
    return (
      <>
        a new artifact{" "}
        <Link href={`/artifacts/${encodeURIComponent(trigger.artifact)}`} className="ref">
          {trigger.artifact}
        </Link>
      </>
    );
  }
  const { workflow, state = "succeeded" } = trigger.after;
  return (
    <>
      a run of{" "}
      <Link href={`/workflows/${workflow}`} className="ref">
        {workflow}
      </Link>{" "}
      {state === "any" ? "has ended" : `has ${state}`}
    </>
  );
}
