import type { RunDetail } from "../../api/schema";
import { formatShort } from "../../parts/Time";

/** Names runs by their time. Runs of the same minute also get the end of their ids. */
export function namesOf(runs: RunDetail[]): string[] {
  const times = runs.map(({ created_at }) => formatShort(created_at));
  const isShared = (time: string) => times.indexOf(time) !== times.lastIndexOf(time);
  return times.map((time, i) => (isShared(time) ? `${time} (${runs[i]!.id.slice(-4)})` : time));
}
