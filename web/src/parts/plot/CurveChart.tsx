import { type ReactNode, useMemo } from "react";
import { formatCount, formatDigits, formatPlural } from "../amounts";
import { useWidth } from "../useWidth";
import { Drawing, type Linked } from "./Drawing";
import { axisOf, formatTicks } from "./axis";
import type { Line, Spot } from "./lines";

const [TOP, RIGHT, BOTTOM] = [8, 16, 26];
const CHAR_PX = 6.5;
const MIN_LEFT = 38;
/** The approximate distance between two ticks. */
const [X_TICK_PX, Y_TICK_PX] = [100, 50];

interface Props extends Linked {
  name: string;
  /** The first one is on top. Keep the array the same while the data is the same. */
  lines: Line[];
  isLog: boolean;
  height: number;
}

/** One metric over the steps of one or many trainings. It says which values it cannot draw. */
export function CurveChart({ name, lines, isLog, height, ...linked }: Props): ReactNode {
  const [frame, width] = useWidth<HTMLDivElement>();
  const { strokes, below, notes } = useMemo(() => layOut(lines, isLog, width, height), [lines, isLog, width, height]);
  const describe = (line: number, point: number) => {
    const { label, curve } = lines[line]!;
    return (
      <>
        <b>{formatDigits(curve.values[point]!)}</b> at step {formatCount(curve.steps[point]!)}
        {label && <p className="soft">{label}</p>}
      </>
    );
  };
  return (
    <>
      <div ref={frame} style={{ height }}>
        {width > 0 && (
          <Drawing
            label={`${name}: ${formatPlural(lines.length, "curve")}`}
            {...{ width, height, strokes, below, describe }}
            {...linked}
          />
        )}
      </div>
      {notes.length > 0 && <p className="remark">{notes.join(" ")}</p>}
    </>
  );
}

function layOut(lines: Line[], isLog: boolean, width: number, height: number) {
  const valuesOf = (lines: Line[]) => lines.flatMap(({ curve }) => curve.values);
  const usual = valuesOf(lines.filter(({ isOutlier }) => !isOutlier));
  const values = valuesOf(lines);
  const y = axisOf(usual.length > 1 ? usual : values, { isLog, count: Math.round(height / Y_TICK_PX) });
  const x = axisOf(
    lines.flatMap(({ curve }) => curve.steps),
    { isWhole: true, count: Math.max(Math.round(width / X_TICK_PX), 2) },
  );
  const [xLabels, yLabels] = [formatTicks(x.ticks), formatTicks(y.ticks)];
  const left = Math.max(MIN_LEFT, ...yLabels.map((label) => label.length * CHAR_PX + 10));
  const toX = (step: number) => left + x.place(step) * (width - left - RIGHT);
  const toY = (value: number) => TOP + (1 - Math.min(Math.max(y.place(value), 0), 1)) * (height - TOP - BOTTOM);

  const strokes = lines.map((line) => ({
    look: line,
    spots: line.curve.steps.map((step, i): Spot => [toX(step), toY(line.curve.values[i]!)]),
    isBroken: line.curve.last === null,
  }));
  const base = height - BOTTOM + 6;
  const below = (
    <>
      {y.ticks.map((tick, i) => (
        <g key={tick} transform={`translate(0 ${Math.round(toY(tick)) + 0.5})`}>
          <line x1={left} x2={width - RIGHT} />
          <text x={left - 8} y={4} textAnchor="end">
            {yLabels[i]}
          </text>
        </g>
      ))}
      <line className="axis" x1={left} x2={width - RIGHT} y1={base + 0.5} y2={base + 0.5} />
      {x.ticks.map((tick, i) => (
        <g key={tick} transform={`translate(${Math.round(toX(tick)) + 0.5} ${base})`}>
          <line className="axis" y2={4} />
          <text y={16} textAnchor="middle">
            {xLabels[i]}
          </text>
        </g>
      ))}
    </>
  );

  const notFinite = lines.reduce((sum, { curve }) => sum + curve.not_finite, 0);
  const notes = [
    notFinite > 0 && `${formatPlural(notFinite, "value")} ${notFinite === 1 ? "is" : "are"} NaN or infinite.`,
    strokes.some(({ isBroken, spots }) => isBroken && spots.length > 0) && "✕ marks a curve that ends in one.",
    isLog && values.some((value) => value <= 0) && "The log scale leaves out values of 0 or less.",
    values.some((value) => Math.abs(y.place(value) - 0.5) > 0.501) && "Diverged curves are cut at the edge.",
  ];
  return { strokes, below, notes: notes.filter(Boolean) };
}
