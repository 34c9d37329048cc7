import type { ReactNode } from "react";
import type { RunDetail, StepProgress } from "../../api/schema";
import { Card } from "../../parts/Card";
import { Duration, Time } from "../../parts/Time";
import { formatCount, formatPlural } from "../../parts/amounts";
import { formatDuration } from "../../parts/durations";
import { type Look, stateOf } from "../../parts/states";
import { formatItems } from "../step/place";

const ORDER: (Look | "stopped")[] = ["succeeded", "cached", "stopped", "running", "waiting", "failed", "idle"];

interface Props {
  run: RunDetail;
  progress: StepProgress;
}

/** Answers what people ask first about a loop. */
export function Answers({ run, progress, isSearch }: Props & { isSearch: boolean }) {
  const { iterations, states, durations, failures, limited_by } = progress;
  const done = iterations.succeeded + iterations.failed;
  // A trial that the search has stopped is done, so it must not look like one that has not started.
  const lookOf = (state: string) => (isSearch && state === "skipped" ? "stopped" : stateOf(state).look);
  const counts = ORDER.map((look) => {
    const ofLook = Object.entries(states).filter(([state]) => lookOf(state) === look);
    return { look, count: ofLook.reduce((sum, [, count]) => sum + count, 0) };
  });
  const { largest } = failures;
  return (
    <Card className="answers">
      <div className="strip" aria-hidden>
        {counts.map(({ look, count }) => (
          <i
            key={look}
            className={`s-${look}`}
            style={{ width: `${(100 * count) / Math.max(iterations.total, 1)}%` }}
          />
        ))}
      </div>
      <dl>
        <Advancing run={run} progress={progress} />
        <Answer question="How long is left?" answer={timeLeft(run, progress)}>
          {formatCount(done)} of {formatCount(iterations.total)} done
        </Answer>
        <Answer question="In flight" answer={formatCount(iterations.running)}>
          {limited_by ? `limited by ${limited_by}` : iterations.running > 0 ? "nothing limits them" : "nothing waits"}
        </Answer>
        <Answer
          question="Failures"
          answer={failures.count > 0 ? `${formatCount(failures.count)}, ${causes(failures.causes)}` : "None"}
          failed={failures.count > 0}
        >
          {largest
            ? largest.common
              ? `${failures.causes > 1 ? "most" : "all"} with ${keepTogether(formatItems(largest.common))}`
              : largest.cause
            : !run.finished_at && done < iterations.total && "so far"}
        </Answer>
        <Answer question="Durations" answer={durations ? formatDuration(durations.median_ms) : "–"}>
          {durations
            ? keepTogether(
                `95 % below ${formatDuration(durations.p95_ms)}, longest ${formatDuration(durations.max_ms)}`,
              )
            : "nothing measured"}
        </Answer>
      </dl>
    </Card>
  );
}

/** Keeps a number in one line with its name and its unit. */
const keepTogether = (text: string): string => text.replace(/ = |(?<=\d) /g, (part) => part.replaceAll(" ", "\u00a0"));

const causes = (count: number) => (count === 1 ? "one cause" : formatPlural(count, "cause"));

function timeLeft(run: RunDetail, { iterations, remaining_s }: StepProgress): string {
  if (iterations.succeeded + iterations.failed >= iterations.total) return "All done";
  if (run.finished_at) return "Run ended";
  return typeof remaining_s === "number" ? formatDuration(remaining_s * 1000) : "Unknown";
}

function Advancing({ run, progress: { iterations, per_second, steady_since, last_ended_at } }: Props) {
  const question = "Is it advancing?";
  const last = last_ended_at && (
    <>
      last one ended <Time at={last_ended_at} />
    </>
  );
  if (run.finished_at || iterations.succeeded + iterations.failed >= iterations.total)
    return (
      <Answer question={question} answer="Ended">
        {last}
      </Answer>
    );
  if (run.paused)
    return (
      <Answer question={question} answer="Paused">
        {last}
      </Answer>
    );
  if (!per_second)
    return (
      <Answer question={question} answer="Not now">
        {last || "no iteration has ended yet"}
      </Answer>
    );
  return (
    <Answer question={question} answer={formatSpeed(per_second)}>
      {steady_since ? (
        <>
          steady for <Duration from={steady_since} isRough />
        </>
      ) : (
        last
      )}
    </Answer>
  );
}

function formatSpeed(perSecond: number): string {
  const [unit, factor] = perSecond >= 1 ? ["s", 1] : perSecond >= 1 / 60 ? ["min", 60] : ["h", 3600];
  const speed = perSecond * factor;
  return `${speed < 10 ? Number(speed.toFixed(1)) : formatCount(Math.round(speed))} / ${unit}`;
}

interface AnswerProps {
  question: string;
  answer: string;
  failed?: boolean;
  children: ReactNode;
}

function Answer({ question, answer, failed, children }: AnswerProps) {
  return (
    <div>
      <dt>{question}</dt>
      <dd>
        <b className={failed ? "bad num" : "num"}>{answer}</b>
        <span className="soft num">{children}</span>
      </dd>
    </div>
  );
}
