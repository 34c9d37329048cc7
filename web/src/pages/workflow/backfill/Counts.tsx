import type { ReactNode } from "react";
import type { BackfillStarted } from "../../../api/schema";
import { Fact } from "../../../parts/Fact";
import { formatCount } from "../../../parts/amounts";
import { formatZoned } from "../../../parts/zoned";

/** The days that a backfill starts and skips, with its warnings. */
export function Counts({ result: { starts = [], skips = {}, warnings = [] } }: { result: BackfillStarted }): ReactNode {
  const skipped = Object.entries(skips);
  const ends = [...new Set([...starts.slice(0, 1), ...starts.slice(-1)])];
  return (
    <>
      <dl className="facts">
        <Fact name="To start">
          {formatCount(starts.length)} {ends.length > 0 && `(${ends.map(formatZoned).join(" to ")})`}
        </Fact>
        <Fact name="To skip">
          {formatCount(skipped.reduce((sum, [, count]) => sum + count, 0))}{" "}
          {skipped.length > 0 && `(${skipped.map(([state, count]) => `${formatCount(count)} ${state}`).join(", ")})`}
        </Fact>
      </dl>
      {warnings.map((text) => (
        <p key={text} className="note waiting">
          <b>Warning:</b> {text}
        </p>
      ))}
    </>
  );
}
