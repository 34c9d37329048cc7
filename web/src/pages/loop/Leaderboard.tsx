import { type ReactNode, type CSSProperties, useState } from "react";
import type { Search } from "../../api/schema";
import { Button } from "../../parts/Button";
import { Card } from "../../parts/Card";
import { FileName } from "../../parts/FileName";
import { formatValue } from "../../parts/Json";
import { StateChip } from "../../parts/StateChip";
import { type Column, Table } from "../../parts/Table";
import { formatCount, formatDigits } from "../../parts/amounts";
import type { Linked } from "../../parts/plot/Drawing";
import type { Look } from "../../parts/plot/lines";
import { formatSample } from "./dimensions";
import type { Trial } from "./trials";

const FIRST_ROWS = 10;
const BRIEF_ROWS = 5;
/** Tablets have room for this many variables. */
const ON_TABLETS = 3;

interface Props extends Linked {
  /** The best first. */
  trials: Trial[];
  /** One for each trial. */
  looks: Look[];
  variables: string[];
  search: Search;
  /** The link to all trials. With it, the table is brief. */
  more?: ReactNode;
}

export function Leaderboard({
  trials,
  looks,
  variables,
  search: { metric, maximize },
  more,
  active,
  onActive,
  onOpen,
}: Props): ReactNode {
  const [showsAll, setShowsAll] = useState(false);
  const checkpoints = ({ training }: Trial) => training?.checkpoints ?? 0;
  const most = Math.max(...trials.map(checkpoints));
  const colors = new Map(looks.map(({ key, color }) => [key, color]));
  const columns: Column<Trial>[] = [
    {
      head: "Trial",
      width: "clamp(114px, 9vw, 128px)",
      cell: ({ iteration, number, isBest }) => (
        <button
          type="button"
          className="cover link num"
          aria-label={`Trial ${number}${isBest ? ", best" : ""}`}
          data-active={iteration === active || undefined}
          onPointerEnter={() => onActive?.(iteration)}
          onPointerLeave={() => onActive?.(undefined)}
          onFocus={({ currentTarget }) => currentTarget.matches(":focus-visible") && onActive?.(iteration)}
          onBlur={() => onActive?.(undefined)}
          onClick={() => onOpen?.(iteration)}
        >
          <i className="swatch" style={{ background: colors.get(iteration) }} />
          {number} {isBest && <span className="best">★ best</span>}
        </button>
      ),
    },
    { head: "State", width: "clamp(146px, 12vw, 158px)", cell: ({ status }) => <StateChip state={status} /> },
    {
      head: `${metric} ${maximize ? "↑" : "↓"}`,
      className: "num cut",
      cell: ({ score, training }) =>
        score !== undefined ? <b>{formatDigits(score)}</b> : training?.diverged ? "NaN" : "–",
    },
    ...variables.map((name, i) => ({
      head: name,
      className: `num cut ${i >= ON_TABLETS ? "hide-m" : "hide-s"}`,
      cell: ({ items }: Trial) =>
        typeof items[name] === "string" ? (
          <FileName name={items[name]} />
        ) : (
          <span title={formatValue(items[name])}>{formatSample(items[name])}</span>
        ),
    })),
  ];
  if (most > 0 && !more)
    columns.push({
      head: "Checkpoints",
      width: "130px",
      className: "hide-m num",
      cell: (trial) => (
        <span className="reach">
          <span className="strip" aria-hidden>
            <i style={{ width: `${(100 * checkpoints(trial)) / most}%` }} />
          </span>
          {formatCount(checkpoints(trial))}
        </span>
      ),
    });
  const labels = trials.map(({ status }) => status.label);
  const counts = [...new Set(labels)].map(
    (label) => `${formatCount(labels.filter((it) => it === label).length)} ${label}`,
  );
  return (
    <Card
      title="Leaderboard"
      className={more ? "leaderboard brief" : "leaderboard"}
      actions={<span className="soft num">{counts.join(" · ")}</span>}
    >
      <div
        className="scrolls"
        style={{ "--variables": variables.length } as CSSProperties}
        tabIndex={variables.length > ON_TABLETS ? 0 : undefined}
      >
        <Table
          label="Leaderboard"
          columns={columns}
          rows={showsAll ? trials : trials.slice(0, more ? BRIEF_ROWS : FIRST_ROWS)}
          rowKey={({ iteration }) => iteration}
          rowHeight={36}
        />
      </div>
      <footer>
        <span className="muted">
          Finished trials come first, then those with the most checkpoints.
          {labels.includes("paused") && " A paused trial continues if later trials are worse."}
        </span>
        {more}
        {!more && trials.length > FIRST_ROWS && (
          <Button aria-expanded={showsAll} onClick={() => setShowsAll(!showsAll)}>
            {showsAll ? `Show the best ${FIRST_ROWS}` : `Show all ${formatCount(trials.length)} trials`}
          </Button>
        )}
      </footer>
    </Card>
  );
}
