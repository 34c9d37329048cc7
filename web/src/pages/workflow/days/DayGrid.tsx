import { type ComponentType, type KeyboardEvent, type MouseEvent, type ReactNode, memo } from "react";
import type { DayView } from "../../../api/schema";
import { clockOf, dateOf, formatDate, formatMonth, formatZoned } from "../../../parts/zoned";
import { dayStateOf } from "./dayStates";
import { addDays } from "./period";

const WEEKDAYS = ["Mo", "Tu", "We", "Th", "Fr", "Sa", "Su"];
const CELL = "button[data-time]";

interface Props {
  /** The oldest first. */
  days: DayView[];
  onOpen: (time: string) => void;
}

/** Shows the times of a schedule. It is one stop of the Tab key, and arrow keys move within it. */
export function DayGrid({ days, onOpen }: Props): ReactNode {
  const { Group, groups, rowDays } = layoutOf(days);
  const last = days.at(-1);
  const open = ({ target }: MouseEvent): void => {
    const time = (target as Element).closest<HTMLElement>(CELL)?.dataset.time;
    if (time) onOpen(time);
  };
  return (
    <div className={Group === Month ? "months" : "rows"} onClick={open} onKeyDown={(it) => moveFocus(it, rowDays)}>
      {[...groups].map(([key, own]) => (
        <Group key={key} days={own} hasTabStop={own.at(-1) === last} />
      ))}
    </div>
  );
}

interface Layout {
  Group: ComponentType<GroupProps>;
  groups: Map<string, DayView[]>;
  /** The days between a cell and the one below it. */
  rowDays: number;
}

/** Chooses a row for each date if a date has several times, a row for each year if no month has several, or else months. */
function layoutOf(days: DayView[]): Layout {
  const by = (start: string): Layout["groups"] => Map.groupBy(days, ({ time }) => time.slice(0, start.length));
  const [dates, months] = [by("YYYY-MM-DD"), by("YYYY-MM")];
  if (dates.size < days.length) return { Group: Times, groups: dates, rowDays: 1 };
  if (months.size === days.length && days.length > 2) return { Group: Year, groups: by("YYYY"), rowDays: 365 };
  return { Group: Month, groups: months, rowDays: 7 };
}

/** Up and down move by `rowDays` days. */
function moveFocus(event: KeyboardEvent<HTMLElement>, rowDays: number): void {
  if (!event.key.startsWith("Arrow") || event.altKey || event.metaKey) return;
  const cells = [...event.currentTarget.querySelectorAll<HTMLElement>(CELL)];
  const at = cells.indexOf(event.target as HTMLElement);
  const timeOf = (cell: HTMLElement): string => cell.dataset.time!.slice(0, 19);
  if (at < 0) return;
  const moved = (days: number): string => addDays(dateOf(timeOf(cells[at]!)), days) + timeOf(cells[at]!).slice(10);
  const [above, below] = [moved(-rowDays), moved(rowDays)];
  const next = {
    ArrowLeft: cells[at - 1],
    ArrowRight: cells[at + 1],
    ArrowUp: cells.findLast((cell) => timeOf(cell) <= above),
    ArrowDown: cells.find((cell) => timeOf(cell) >= below),
  }[event.key];
  event.preventDefault();
  next?.focus();
}

interface GroupProps {
  days: DayView[];
  hasTabStop: boolean;
}

/** A refresh keeps the objects of unchanged days, so only their groups render again. */
const isSame = (a: GroupProps, b: GroupProps): boolean =>
  a.hasTabStop === b.hasTabStop && a.days.length === b.days.length && a.days.every((day, i) => day === b.days[i]);

const Month = memo(function Month({ days, hasTabStop }: GroupProps): ReactNode {
  const { time } = days[0]!;
  const first = new Date(`${time.slice(0, 7)}-01`);
  const length = new Date(Date.UTC(first.getUTCFullYear(), first.getUTCMonth() + 1, 0)).getUTCDate();
  const byNumber = new Map(days.map((day) => [Number(day.time.slice(8, 10)), day]));
  const blanks = (first.getUTCDay() + 6) % 7;
  return (
    <div role="group" aria-label={formatMonth(time)}>
      <h3>{formatMonth(time)}</h3>
      <div className="times">
        {WEEKDAYS.map((name) => (
          <small key={name} aria-hidden>
            {name}
          </small>
        ))}
        {blanks > 0 && <span style={{ gridColumn: `span ${blanks}` }} />}
        {Array.from({ length }, (_, i) => {
          const day = byNumber.get(i + 1);
          if (day) return cellOf(day, String(i + 1), hasTabStop && day === days.at(-1));
          return (
            <span key={i} aria-hidden>
              {i + 1}
            </span>
          );
        })}
      </div>
    </div>
  );
}, isSame);

const Times = memo(function Times(props: GroupProps): ReactNode {
  return rowOf(props, formatDate(props.days[0]!.time), clockOf);
}, isSame);

function Year(props: GroupProps): ReactNode {
  return rowOf(props, props.days[0]!.time.slice(0, 4), (time) => formatDate(time).replace(/ \d+$/, ""));
}

function rowOf({ days, hasTabStop }: GroupProps, title: string, textOf: (time: string) => string): ReactNode {
  return (
    <div role="group" aria-label={title}>
      <h3>{title}</h3>
      <div className="times">{days.map((day) => cellOf(day, textOf(day.time), hasTabStop && day === days.at(-1)))}</div>
    </div>
  );
}

function cellOf({ time, state, note }: DayView, text: string, isTabStop: boolean): ReactNode {
  const { look, mark, label } = dayStateOf(state);
  const title = `${formatZoned(time)}: ${label}${note ? `, ${note}` : ""}`;
  return (
    <button
      key={time}
      type="button"
      className={`${state === "missing" ? "missing" : look} ${note ? "noted" : ""}`}
      data-time={time}
      data-mark={mark}
      tabIndex={isTabStop ? 0 : -1}
      title={title}
      aria-label={title}
    >
      {text}
    </button>
  );
}
