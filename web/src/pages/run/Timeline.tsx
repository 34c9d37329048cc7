import { useQueries } from "@tanstack/react-query";
import { api } from "../../api/client";
import type { RunDetail, StepView } from "../../api/schema";
import { Card } from "../../parts/Card";
import { useClock } from "../../parts/Time";
import { formatDuration } from "../../parts/durations";
import { isFunction } from "../../parts/dynamic";
import { type Look, stateOf, stepState } from "../../parts/states";
import { processesOf } from "./attempts";
import { type Span, scaleOf } from "./scale";
import { ticksOf } from "./ticks";

/** The times of larger loops are not read. */
const MAX_ITERATIONS = 500;
/** After this many events, the pauses of a dynamic function are not drawn. */
const MAX_EVENTS = 1000;

interface Bar extends Span {
  look: Look;
}

interface Row {
  step: StepView;
  spans: Bar[];
}

/** When each step ran. Long times without work are folded. */
export function Timeline({ run }: { run: RunDetail }) {
  const now = Number(useClock((now) => (run.finished_at ? "0" : String(now))));
  const loops = run.steps.filter(({ iterations }) => iterations && iterations.total <= MAX_ITERATIONS);
  const iterations = useQueries({
    queries: loops.map((step) =>
      api.queryOptions("get", "/v1/runs/{run}/steps/{step}/iterations", {
        params: { path: { run: run.id, step: step.name }, query: { limit: MAX_ITERATIONS } },
      }),
    ),
  });
  // The view of a step has only the times of its newest attempt.
  const replayed = run.steps.find((step) => isFunction(step) && (step.attempts > 1 || stepState(step) === "suspended"));
  const { data: events } = api.useQuery(
    "get",
    "/v1/runs/{run}/events",
    { params: { path: { run: run.id }, query: { limit: MAX_EVENTS } } },
    { enabled: Boolean(replayed) },
  );
  const barOf = ({ started_at, finished_at }: Pick<StepView, "started_at" | "finished_at">, state: string): Bar[] => {
    if (!started_at) return [];
    const end = Date.parse(finished_at ?? run.finished_at ?? "") || now;
    return [{ start: Date.parse(started_at), end, look: stateOf(state).look }];
  };
  const rows: Row[] = run.steps.map((step) => {
    if (step === replayed && events) {
      const processes = processesOf(step.name, events, events.length >= MAX_EVENTS);
      return { step, spans: processes.flatMap((one) => barOf(one, one.state ?? stepState(step))) };
    }
    const inLoop = iterations[loops.indexOf(step)]?.data?.items;
    return { step, spans: inLoop?.flatMap((one) => barOf(one, one.state)) ?? barOf(step, stepState(step)) };
  });
  const shown = rows.filter(({ step, spans }) => spans.length > 0 || (step.iterations?.total ?? 0) > MAX_ITERATIONS);
  // A step that waits for a person or a signal does no work.
  const work = shown.filter(({ step }) => step.program !== "approval" && step.program !== "wait_for");
  const all = shown.flatMap(({ spans }) => spans);
  if (all.length === 0) return null;
  const whole = { start: Math.min(...all.map(({ start }) => start)), end: Math.max(...all.map(({ end }) => end)) };
  const { at, folds } = scaleOf(
    whole,
    work.flatMap(({ spans }) => spans),
  );
  const percent = (part: number) => `${100 * part}%`;
  return (
    <Card title="Timeline" className="timeline">
      <ol>
        {shown.map(({ step, spans }) => (
          <li key={step.name}>
            <span className="cut" title={step.title}>
              {step.title}
            </span>
            <span className="track">
              {folds.map((fold) => (
                <i
                  key={fold.start}
                  className="fold"
                  style={{ left: percent(at(fold.start)), width: percent(at(fold.end) - at(fold.start)) }}
                />
              ))}
              {spans.map(({ start, end, look }, i) => (
                <i
                  key={i}
                  className={`s-${look}`}
                  style={{ left: percent(at(start)), width: percent(at(end) - at(start)) }}
                />
              ))}
            </span>
            <span className="num soft">{timeOf(step, spans)}</span>
          </li>
        ))}
      </ol>
      <div className="time-axis num" role="group" aria-label="Time since the first step started">
        <div>
          {ticksOf(whole, { at, folds }).map(({ place, label }) => (
            <span key={label} style={{ left: percent(place) }}>
              {label}
            </span>
          ))}
        </div>
      </div>
      {folds.length > 0 && (
        <p className="muted">
          <i className="fold" /> {formatDuration(folds.reduce((sum, { start, end }) => sum + end - start, 0))} without
          work folded
        </p>
      )}
    </Card>
  );
}

function timeOf(step: StepView, spans: Span[]): string {
  if (spans.length > 0) {
    return formatDuration(Math.max(...spans.map(({ end }) => end)) - Math.min(...spans.map(({ start }) => start)));
  }
  return step.usage ? `${formatDuration(step.usage.wall_ms.median)} each` : "";
}
