// The time of a run has the offset of its schedule. These functions keep its date, whatever the zone of the browser is.
import type { RunSummary } from "../api/schema";

const MONTHS = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/** Returns the date of a time in RFC 3339, like `2026-03-01`. */
export const dateOf = (time: string): string => time.slice(0, 10);

/** Returns the time of the day, like `00:30`. It has seconds only if they are not zero. */
export const clockOf = (time: string): string => time.slice(11, 19).replace(/:00$/, "");

/** Returns the offset, like `+01:00` or `UTC`. */
export const offsetOf = (time: string): string => (time.endsWith("Z") ? "UTC" : time.slice(-6));

/** Formats the month of a date or a time, like `Mar 2026`. */
export const formatMonth = (time: string): string => `${MONTHS[Number(time.slice(5, 7)) - 1]} ${time.slice(0, 4)}`;

/** Formats the date of a date or a time, like `1 Mar 2026`. */
export const formatDate = (time: string): string => `${Number(time.slice(8, 10))} ${formatMonth(time)}`;

/** Formats a time like `1 Mar 2026, 00:30 +01:00`. */
export const formatZoned = (time: string): string => `${formatDate(time)}, ${clockOf(time)} ${offsetOf(time)}`;

type Timed = Pick<RunSummary, "created_at" | "scheduled_at" | "time">;

/** Returns the time of a run. A coordinator of release 0.6 sends no `time`. */
export const timeOf = (run: Timed): string => run.time || (run.scheduled_at ?? run.created_at);

/** Returns the time of a run, if a schedule or a user has named one. */
export const namedTimeOf = (run: Timed): string | undefined => (run.scheduled_at ? timeOf(run) : undefined);
