import type { ReactNode } from "react";
import { useQuery } from "@tanstack/react-query";
import { Link } from "wouter";
import { errorOf, client } from "../../api/client";
import type { Step, TrainingView } from "../../api/schema";
import { Fact } from "../../parts/Fact";
import { Time } from "../../parts/Time";
import { formatBytes, formatCount, formatDigits } from "../../parts/amounts";
import { workflowOf } from "../../parts/ids";
import { type Displacement, displacementsIn } from "./displacements";
import type { Execution } from "./place";
import "./training.css";

const EVENTS = 1000;
/** The page reads at most this many pages of the history. */
const MAX_PAGES = 20;
const MAX_SHOWN = 3;

interface Props {
  run: string;
  settings: Step;
  execution: Execution;
}

/** The score, the last checkpoint and the priority of a step, and the steps that have displaced it. */
export function Training({ run, settings: { name, priority = 0, preemptible, search }, execution }: Props): ReactNode {
  const { training, attempts, iteration, error } = execution;
  // A step forgets the cause of its failures when it succeeds, so they come from the history.
  const { data: history } = useQuery({
    queryKey: ["displacements", run, name, iteration, attempts, error],
    queryFn: () => readDisplacements(run, name, iteration),
    enabled: Boolean(preemptible) && (attempts > 1 || Boolean(error)),
    staleTime: "static",
    placeholderData: (known, query) =>
      query?.queryKey[2] === name && query.queryKey[3] === iteration ? known : undefined,
  });
  const score = training?.diverged ? "NaN" : typeof training?.score === "number" && formatDigits(training.score);
  const displacements = history?.found ?? [];
  if (!score && !training?.checkpoints && !priority && !preemptible) return null;
  return (
    <dl className="facts training num">
      {search && score && (
        <Fact name={`Trial ${iteration?.split("-").at(-1)}`}>
          {search.metric} = {score}
        </Fact>
      )}
      {training?.saved_at && (
        <Fact name="Last checkpoint">
          <Checkpoint training={training} at={training.saved_at} />
        </Fact>
      )}
      {(priority !== 0 || preemptible) && (
        <Fact name="Priority">
          {priority}
          {preemptible && <span className="muted"> · preemptible</span>}
        </Fact>
      )}
      {(displacements.length > 0 || history?.isCut) && (
        <Fact name="Displaced by">
          {displacements
            .slice(-MAX_SHOWN)
            .toReversed()
            .map(({ run, step, iteration, attempt, at }) => (
              <p key={attempt}>
                <Link
                  href={`/runs/${run}?${new URLSearchParams({ step, ...(iteration && { iteration }) })}`}
                  className="ref"
                >
                  {step} of {workflowOf(run)}
                </Link>
                <span className="muted">
                  {" "}
                  · attempt {attempt} · <Time at={at} />
                </span>
              </p>
            ))}
          {displacements.length > MAX_SHOWN && (
            <p className="muted">and {displacements.length - MAX_SHOWN} more before</p>
          )}
          {history?.isCut && (
            <p className="muted">not known after event {formatCount(MAX_PAGES * EVENTS)} of the run</p>
          )}
        </Fact>
      )}
    </dl>
  );
}

function Checkpoint({ training: { checkpoints, bytes }, at }: { training: TrainingView; at: string }) {
  return (
    <>
      number {formatCount(checkpoints)}
      <span className="muted">
        {" "}
        · <Time at={at} /> · {bytes > 0 ? formatBytes(bytes) : "deleted"}
      </span>
    </>
  );
}

async function readDisplacements(run: string, step: string, iteration: string | undefined) {
  const found: Displacement[] = [];
  for (let after = 0; after < MAX_PAGES * EVENTS;) {
    const { data, error } = await client.GET("/v1/runs/{run}/events", {
      params: { path: { run }, query: { after, limit: EVENTS } },
    });
    if (!data) throw errorOf(error);
    if (data.length === 0) return { found, isCut: false };
    found.push(...displacementsIn(data.filter((it) => it.step === step && (it.iteration ?? undefined) === iteration)));
    after = data.at(-1)!.seq;
  }
  return { found, isCut: true };
}
