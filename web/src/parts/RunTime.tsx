import type { ReactNode } from "react";
import type { RunSummary } from "../api/schema";
import { formatShort } from "./Time";
import { formatZoned, namedTimeOf } from "./zoned";

/** The time of a run, in the zone of its schedule. */
export function RunTime({ time }: { time: string }): ReactNode {
  return (
    <time dateTime={time} className="num">
      {formatZoned(time)}
    </time>
  );
}

/** Adds `for 1 Mar 2026, 00:30 +01:00` after the name of a run. Shows nothing without a time. */
export function ForTime({ time }: { time: string | null | undefined }): ReactNode {
  if (!time) return null;
  return (
    <span className="soft for-time">
      {" "}
      for <RunTime time={time} />{" "}
    </span>
  );
}

/** Returns the words after "run" that tell it from others: `for` and its time, or else `of` and its start. */
export function describeWhen(run: Pick<RunSummary, "created_at" | "scheduled_at" | "time">): string {
  const time = namedTimeOf(run);
  return time ? `for ${formatZoned(time)}` : `of ${formatShort(run.created_at)}`;
}
