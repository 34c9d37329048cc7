import { useLocation } from "wouter";
import type { RecentRun } from "../api/schema";
import { durationMs, formatDuration } from "./durations";
import { stateOf } from "./states";
import { formatZoned } from "./zoned";

const BARS = 10;
const MIN_PX = 7;
const MAX_PX = 24;

/**
 * The last runs of a workflow as bars, the newest on the right. The height is the duration. A click opens a run. Bars are too
 * small to be links for everybody, so the page needs another way to the runs.
 */
export function RunBars({ runs }: { runs: RecentRun[] }) {
  const [, navigate] = useLocation();
  const longest = Math.max(...runs.map(durationMs), 1);
  const height = (run: RecentRun) => MIN_PX + (MAX_PX - MIN_PX) * (durationMs(run) / longest);
  const labels = runs.map((run) => stateOf(run.state).label);
  return (
    <span className="bars" role="img" aria-label={runs.length > 0 ? `Last runs: ${labels.join(", ")}` : "No runs"}>
      {Array.from({ length: BARS - runs.length }, (_, i) => (
        <i key={i} />
      ))}
      {[...runs].reverse().map((run) => (
        <span
          key={run.id}
          title={`${stateOf(run.state).label}, ${formatDuration(durationMs(run))}${run.time ? `, for ${formatZoned(run.time)}` : ""}`}
          onClick={() => navigate(`/runs/${run.id}`)}
        >
          <i className={`s-${stateOf(run.state).look}`} style={{ height: height(run) }} />
        </span>
      ))}
    </span>
  );
}
