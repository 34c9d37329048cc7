import type { RunDetail } from "../../api/schema";
import { formatShort } from "../../parts/Time";
import { shortId } from "../../parts/ids";

/** Names runs by their time. Runs of the same minute also get their short ids. */
export function namesOf(runs: RunDetail[]): string[] {
  const times = runs.map(({ created_at }) => formatShort(created_at));
  const isShared = (time: string) => times.indexOf(time) !== times.lastIndexOf(time);
  return times.map((time, i) => (isShared(time) ? `${time} (${shortId(runs[i]!.id)})` : time));
}
