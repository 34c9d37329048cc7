import { StateChip } from "../../parts/StateChip";
import type { Column } from "../../parts/Table";
import { Duration, Time } from "../../parts/Time";
import { formatDigits } from "../../parts/amounts";
import { formatReadable } from "../../parts/values";
import type { Experiment, Field } from "./fields";

/** The room for the padding of a cell, and for the arrow in its head. */
const PADDING_PX = 32;
const CHAR_PX = 7.5;
const MAX_CHARS = 26;
/** The width of a column comes from this many runs. */
const MEASURED = 100;

const OF_RUN: Record<string, { px: number; cell: Column<Experiment>["cell"] }> = {
  "run.state": { px: 128, cell: (run) => <StateChip state={run.state} /> },
  "run.started_at": { px: 132, cell: (run) => (run.started_at ? <Time at={run.started_at} /> : "–") },
  "run.seconds": { px: 104, cell: (run) => <Duration from={run.started_at} to={run.finished_at} /> },
};

/** Returns the column of a field. `sort` is the id of the sorted field, with a minus before it for a descending order. */
export function columnOf(field: Field, runs: Experiment[], sort: string, onSort: (sort: string) => void) {
  const { id, title, group, valueOf } = field;
  const textOf = (value: unknown) => (group === "Results" ? formatDigits(value as number) : formatReadable(value));
  const values = runs.map(valueOf).filter((value) => value !== undefined);
  const chars = Math.max(title.length, 5, ...values.slice(0, MEASURED).map((value) => textOf(value).length));
  const px = OF_RUN[id]?.px ?? Math.ceil(Math.min(chars, MAX_CHARS) * CHAR_PX) + PADDING_PX;
  const order = sort === id ? "ascending" : sort === `-${id}` ? "descending" : undefined;
  const isNumeric = group !== "Run" && values.every((value) => typeof value === "number");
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
    className: `${group.toLowerCase()}-field ${isNumeric ? "number num" : ""}`,
    cell: OF_RUN[id]?.cell ?? ((run) => (valueOf(run) === undefined ? "" : textOf(valueOf(run)))),
  };
  return { column, px };
}
