import type { CSSProperties } from "react";
import { FileName } from "../../parts/FileName";
import { StateChip } from "../../parts/StateChip";
import type { Column } from "../../parts/Table";
import { Duration, Time } from "../../parts/Time";
import { formatDigits } from "../../parts/amounts";
import { formatReadable } from "../../parts/values";
import type { Experiment, Field } from "./fields";
import { ownFlags } from "./flags";

const PADDING_PX = 28;
/** The room for the arrow in a head, whose letters are smaller. */
const ARROW_CHARS = 1;
const CHAR_PX = 8.3;
const MAX_CHARS = 24;
const MAX_COMMAND_CHARS = 44;
/** The width of a column comes from this many runs. */
const MEASURED = 100;

const OF_RUN: Record<string, { px: number; cell: Column<Experiment>["cell"] }> = {
  "run.state": { px: 136, cell: (run) => <StateChip state={run.state} /> },
  "run.started_at": { px: 136, cell: (run) => (run.started_at ? <Time at={run.started_at} /> : "–") },
  "run.seconds": { px: 104, cell: (run) => <Duration from={run.started_at} to={run.finished_at} /> },
};

/** A column with its width, on a wide screen and on a phone. */
interface Sized {
  column: Column<Experiment>;
  px: number;
  phonePx: number;
}

/** Returns the column of a field. `sort` is the id of the sorted field, with a minus before it for a descending order. */
export function columnOf(field: Field, runs: Experiment[], sort: string, onSort: (sort: string) => void): Sized {
  const { id, title, group, valueOf } = field;
  const textOf = (value: unknown) =>
    group === "Results" || group === "Metrics"
      ? formatDigits(value as number)
      : (id === "params.command" && ownFlags(value, values.slice(0, MEASURED))) || formatReadable(value);
  const values = runs.map(valueOf).filter((value) => value !== undefined);
  const chars = Math.max(
    title.length + ARROW_CHARS,
    5,
    ...values.slice(0, MEASURED).map((value) => textOf(value).length),
  );
  const px =
    OF_RUN[id]?.px ??
    Math.ceil(Math.min(chars, id === "params.command" ? MAX_COMMAND_CHARS : MAX_CHARS) * CHAR_PX) + PADDING_PX;
  const order = sort === id ? "ascending" : sort === `-${id}` ? "descending" : undefined;
  const isNumeric = group !== "Run" && values.every((value) => typeof value === "number");
  // A phone needs its width for the figures.
  const isMinor =
    group === "Run" &&
    id !== "run.state" &&
    !order &&
    runs.some((run) => run.figures?.size || run.logged?.scores.length);
  const column: Column<Experiment> = {
    head: id,
    title: (
      <button
        type="button"
        className="link sort"
        title={`Sort by ${title}`}
        onClick={() => onSort(order === "ascending" ? `-${id}` : order ? "" : id)}
      >
        <span className="cut">{title}</span>
        {order && <span aria-hidden>{order === "ascending" ? "↑" : "↓"}</span>}
      </button>
    ),
    order,
    width: `${px}px`,
    className: `${group.toLowerCase()}-field ${isNumeric ? "number num" : ""} ${isMinor ? "hide-s" : ""}`,
    cell: OF_RUN[id]?.cell ?? ((run) => (valueOf(run) === undefined ? "" : cellOf(textOf(valueOf(run))))),
  };
  return { column, px, phonePx: isMinor ? 0 : px };
}

/** A text without blanks is often a path. */
const cellOf = (text: string) => (text.length > MAX_CHARS && !text.includes(" ") ? <FileName name={text} /> : text);

/** Returns the variables from which the CSS calculates the least width of the table. */
export function widthsOf(columns: Sized[]): CSSProperties {
  const sum = (key: "px" | "phonePx") => `${columns.reduce((sum, column) => sum + column[key], 0)}px`;
  return { "--columns": sum("px"), "--phone-columns": sum("phonePx") } as CSSProperties;
}
