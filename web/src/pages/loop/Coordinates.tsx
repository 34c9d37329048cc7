import { type ReactNode, useMemo } from "react";
import type { Search } from "../../api/schema";
import { Drawing, type Linked } from "../../parts/plot/Drawing";
import type { Look, Spot } from "../../parts/plot/lines";
import { useWidth } from "../../parts/useWidth";
import { dimensionOf, formatSample, numberDimension } from "./dimensions";
import type { Trial } from "./trials";

const [TOP, BOTTOM, SIDE] = [34, 10, 46];
/** The room at the bad end of the axis of the score, for trials that have diverged. */
const DIVERGED_PX = 24;
const MIN_GAP_PX = 76;
const [CHAR_PX, BOLD_CHAR_PX] = [6.5, 7.6];

interface Props extends Linked {
  /** The best first. */
  trials: Trial[];
  /** One for each trial. */
  looks: Look[];
  variables: string[];
  search: Search;
  height: number;
}

/** Parallel coordinates: each trial is a line through its values to its score. */
export function Coordinates({
  trials,
  looks,
  variables,
  search: { metric, maximize },
  height,
  ...linked
}: Props): ReactNode {
  const [frame, room] = useWidth<HTMLDivElement>();
  const width = Math.max(room, 2 * SIDE + MIN_GAP_PX * variables.length);
  const drawing = useMemo(() => {
    const dimensions = [
      ...variables.map((name) => dimensionOf(trials.map(({ items }) => items[name]))),
      numberDimension(trials.flatMap(({ score }) => score ?? [])),
    ];
    const hasDiverged = trials.some(({ training }) => training?.diverged);
    const gap = (width - 2 * SIDE) / variables.length;
    const free = (axis: number) => (hasDiverged && axis === variables.length ? DIVERGED_PX : 0);
    const top = (axis: number) => TOP + (maximize ? 0 : free(axis));
    const bottom = (axis: number) => height - BOTTOM - (maximize ? free(axis) : 0);
    const divergedY = maximize ? height - BOTTOM : TOP;
    const toY = (axis: number, place: number) => bottom(axis) - place * (bottom(axis) - top(axis));
    const strokes = trials.map(({ items, score, training }, i) => {
      const values = [...variables.map((name) => items[name]), score];
      const spots = values.map((value, axis): Spot => [SIDE + axis * gap, toY(axis, dimensions[axis]!.place(value))]);
      if (training?.diverged) spots.at(-1)![1] = divergedY;
      return { look: looks[i]!, spots, isBroken: training?.diverged };
    });
    const shorten = (text: string, px: number, charPx = CHAR_PX) =>
      text.length * charPx > px ? `${text.slice(0, Math.floor(px / charPx) - 1)}…` : text;
    const above = dimensions.map(({ ticks, isLog }, axis) => {
      const isScore = axis === variables.length;
      const side = isScore ? { x: 8 } : { x: -8, textAnchor: "end" as const };
      return (
        <g key={axis} className="dimension" transform={`translate(${Math.round(SIDE + axis * gap) + 0.5})`}>
          <text className="name" y={11} textAnchor="middle">
            {shorten(
              variables[axis] ?? metric,
              Math.min(gap - 6, axis === 0 || isScore ? 2 * SIDE : Infinity),
              BOLD_CHAR_PX,
            )}
          </text>
          <text y={24} textAnchor="middle">
            {isLog && "log"}
          </text>
          <line className="axis" y1={top(axis)} y2={bottom(axis)} />
          {ticks.map(({ label, place }) => (
            <g key={place} transform={`translate(0 ${Math.round(toY(axis, place)) + 0.5})`}>
              <line className="axis" x1={-3} x2={3} />
              <text y={4} {...side}>
                {shorten(label, axis === 0 || isScore ? SIDE + 2 : gap - 12)}
              </text>
            </g>
          ))}
          {isScore && hasDiverged && (
            <text y={divergedY + 4} {...side}>
              NaN
            </text>
          )}
        </g>
      );
    });
    return { strokes, above };
  }, [trials, looks, variables, metric, maximize, width, height]);

  const describe = (line: number, axis: number) => {
    const { items, score, training } = trials[line]!;
    const name = variables[axis];
    const value = name === undefined ? (score ?? (training?.diverged ? "NaN" : "none yet")) : items[name];
    return (
      <>
        {name ?? metric} = <b>{formatSample(value)}</b>
        <p className="soft">{looks[line]!.label}</p>
      </>
    );
  };
  return (
    <div ref={frame} className="coordinates" style={{ minHeight: height }}>
      {room > 0 && (
        <div style={{ width }}>
          <Drawing
            label={`${metric} by ${variables.join(", ")}`}
            below={null}
            {...{ width, height, describe }}
            {...drawing}
            {...linked}
          />
        </div>
      )}
    </div>
  );
}
