// The part of a schedule that the calendar shows.
import { dateOf } from "../../../parts/zoned";

/** Two dates in the zone of the schedule, or two times in RFC 3339. It includes both ends. */
export interface Period {
  from: string;
  to: string;
}

const DAY_MS = 86_400_000;
/** A schedule with several times a day opens with about this many. */
const TIMES = 200;
const MAX_DAYS = 14;

/** Returns the zone of a schedule like `0 6 * * 1 (Europe/Berlin)`. `every 15m` counts in UTC. */
export const zoneOf = (times: string): string => /\(([^()]+)\)$/.exec(times)?.[1] ?? "UTC";

/** Returns the date of a moment in a zone. It uses UTC if the browser lacks the zone. */
export function dateIn(timeZone: string, ms: number): string {
  try {
    // Swedish dates have the form of ISO 8601.
    return new Date(ms).toLocaleDateString("sv", { timeZone });
  } catch {
    return dateOf(new Date(ms).toISOString());
  }
}

export const addDays = (date: string, days: number): string =>
  dateOf(new Date(Date.parse(date) + days * DAY_MS).toISOString());

/** Returns the first day of the month that is `months` after that of a date. */
function monthStart(date: string, months: number): string {
  return dateOf(new Date(Date.UTC(Number(date.slice(0, 4)), Number(date.slice(5, 7)) - 1 + months)).toISOString());
}

/** Returns the period up to `now` that suits a schedule with these next times. */
export function latestPeriod(next: string[], zone: string, now: number): Period {
  const gap = next.length > 1 ? (Date.parse(next.at(-1)!) - Date.parse(next[0]!)) / (next.length - 1) : DAY_MS;
  const today = dateIn(zone, now);
  if (gap > 0.9 * DAY_MS) {
    const months = gap < 20 * DAY_MS ? 3 : Math.max(12, 2 * Math.round(gap / (30.4 * DAY_MS)));
    return { from: monthStart(today, 1 - months), to: addDays(monthStart(today, 1), -1) };
  }
  const days = Math.min(Math.round((TIMES * gap) / DAY_MS), MAX_DAYS);
  if (days > 0) return { from: addDays(today, -Math.max(days - 1, 1)), to: today };
  // The second half is in the future, so that new times appear.
  const half = Math.max(TIMES * gap, 60_000);
  return { from: new Date(now - half).toISOString(), to: new Date(now + half - 1).toISOString() };
}

/** Returns the period of the same length before or after this one. Whole months stay whole. */
export function shift({ from, to }: Period, direction: 1 | -1): Period {
  const length = Date.parse(to) - Date.parse(from);
  if (from.includes(":") && to.includes(":")) {
    const moved = (time: string): string => new Date(Date.parse(time) + direction * (length + 1)).toISOString();
    return { from: moved(from), to: moved(to) };
  }
  const [first, last] = [dateOf(from), dateOf(to)];
  if (first.endsWith("-01") && addDays(last, 1).endsWith("-01")) {
    const months = direction * Math.round((length + DAY_MS) / (30.436875 * DAY_MS));
    return { from: monthStart(first, months), to: addDays(monthStart(last, months + 1), -1) };
  }
  const days = direction * (Math.round(length / DAY_MS) + 1);
  return { from: addDays(first, days), to: addDays(last, days) };
}

/** Returns whether a period ends before `now`, so that a later one has times. */
export const hasEnded = ({ to }: Period, zone: string, now: number): boolean =>
  to.includes(":") ? Date.parse(to) < now : to < dateIn(zone, now);
