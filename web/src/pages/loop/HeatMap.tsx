import { keepPreviousData } from "@tanstack/react-query";
import { useCallback, useMemo } from "react";
import { api } from "../../api/client";
import type { Axis, Matrix, StepProgress } from "../../api/schema";
import { Card } from "../../parts/Card";
import { formatValue } from "../../parts/Json";
import { Problem } from "../../parts/Problem";
import { Select } from "../../parts/Select";
import { formatNumber } from "../../parts/amounts";
import { celName, whereItems } from "../../parts/cel";
import { useUrlValue } from "../../parts/url";
import { useWidth } from "../../parts/useWidth";
import { Cells } from "./Cells";
import { token } from "../../shell/theme";
import type { Look } from "./drawCells";
import { scaleOf } from "./scale";

const HEIGHT_PX = 250;
const MAX_ROW_PX = 40;
const LABEL_HEIGHT_PX = 15;
const CHAR_PX = 7;
const SHADES = 24;
const FAILURES = "failures";
const NAMES: Record<string, string> = { seconds: "duration in s", [FAILURES]: "share of failures" };
const optionOf = (name: string): [string, string] => [name, NAMES[name] ?? name];

interface Props {
  run: string;
  step: string;
  within: string;
  progress: StepProgress;
  /** Shows the iterations of a cell. */
  onShow: (where: string) => void;
}

/** A number over two loop variables. */
export function HeatMap({ run, step, within, progress: { variables, numbers, durations }, onShow }: Props) {
  const [x, setX] = useUrlValue("x");
  const [y, setY] = useUrlValue("y");
  const [value, setValue] = useUrlValue("value");
  const names = variables.toSorted((a, b) => b.values - a.values).map(({ name }) => name);
  const chosenX = names.includes(x) ? x : (names.find((name) => name !== y) ?? "");
  const chosenY = names.includes(y) && y !== chosenX ? y : (names.find((name) => name !== chosenX) ?? "");
  const values = [...numbers, ...(durations ? ["seconds"] : []), FAILURES];
  const chosen = values.includes(value) ? value : values[0]!;
  const { data, error } = api.useQuery(
    "get",
    "/v1/runs/{run}/steps/{step}/matrix",
    {
      params: {
        path: { run, step },
        query: { x: chosenX, y: chosenY, value: chosen === FAILURES ? "" : chosen, within },
      },
    },
    { enabled: chosenX !== "", placeholderData: keepPreviousData },
  );
  return (
    <Card
      title="Compare"
      className="heat"
      actions={
        <>
          <Select label="Value" options={values.map(optionOf)} value={chosen} onChange={setValue} /> by
          <Select label="Horizontal axis" options={names.map(optionOf)} value={chosenX} onChange={setX} />
          {names.length > 1 && (
            <>
              and{" "}
              <Select
                label="Vertical axis"
                options={names.filter((name) => name !== chosenX).map(optionOf)}
                value={chosenY}
                onChange={setY}
              />
            </>
          )}
        </>
      }
    >
      <div className="content">
        {error && <Problem error={error} />}
        {data && <Map matrix={data} value={chosen} onShow={onShow} />}
      </div>
    </Card>
  );
}

interface MapProps {
  matrix: Matrix;
  value: string;
  onShow: (where: string) => void;
}

function Map({ matrix, value, onShow }: MapProps) {
  const [frame, width] = useWidth<HTMLDivElement>();
  const { x, y, started, failed } = matrix;
  const [columns, rows] = [x.values.length, y?.values.length ?? 1];
  const rowHeight = Math.min(Math.max(HEIGHT_PX / Math.max(rows, 1), 2), MAX_ROW_PX);
  const isShare = value === FAILURES;
  const numbers = useMemo(
    () => (isShare ? started.map((count, i) => (count > 0 ? failed[i]! / count : null)) : matrix.mean),
    [matrix, isShare],
  );
  const scale = useMemo(() => (isShare ? { low: 0, high: 1, isCut: false } : scaleOf(numbers)), [numbers, isShare]);
  // Small numbers are at the bottom, as in a chart.
  const place = (index: number) => (rows - 1 - Math.floor(index / columns)) * columns + (index % columns);

  const looks = useCallback(() => {
    const shades = Array.from({ length: SHADES + 1 }, (_, i) => shade(isShare ? "failed" : "accent", i / SHADES));
    const [empty, soft, strong] = [token("sunken"), token("failed-soft"), token("failed")];
    return (index: number): Look => {
      const at = place(index);
      const number = numbers[at];
      const corner = !isShare && failed[at]! > 0 ? strong : undefined;
      if (typeof number !== "number") return { color: corner ? soft : empty, cross: corner };
      const part = (number - scale.low) / (scale.high - scale.low || 1);
      return { color: shades[Math.round(Math.min(Math.max(part, 0), 1) * SHADES)]!, corner };
    };
  }, [matrix, numbers, scale, isShare]);

  const name = NAMES[value] ?? value;
  const format = (number: number) => (isShare ? `${Math.round(100 * number)} %` : formatNumber(number));
  const describe = (index: number) => {
    const at = place(index);
    const number = numbers[at];
    return (
      <>
        <b>
          {typeof number === "number" ? `${name} ${format(number)}` : started[at] ? "no value" : "not started"}
          {failed[at]! > 0 && `, ${failed[at]} of ${started[at]} failed`}
        </b>{" "}
        {[label(x, at % columns, true), y && label(y, Math.floor(at / columns), true)].filter(Boolean).join(", ")}
      </>
    );
  };
  const where = (at: number) =>
    [whereAxis(x, at % columns), y && whereAxis(y, Math.floor(at / columns))].filter(Boolean).join(" && ");
  const hasFailures = !isShare && failed.some((count) => count > 0);
  return (
    <>
      <div className="map">
        {y && <Ticks axis={y} size={rowHeight} isVertical />}
        <div ref={frame}>
          {width > 0 && columns > 0 && (
            <Cells
              label={`${name} by ${x.name}${y ? ` and ${y.name}` : ""}. Arrow keys move, Enter shows the iterations of a cell`}
              count={columns * rows}
              columns={columns}
              width={width}
              rowHeight={rowHeight}
              looks={looks}
              describe={describe}
              onOpen={(index) => onShow(where(place(index)))}
            />
          )}
        </div>
        <Ticks axis={x} size={width / Math.max(columns, 1)} />
      </div>
      <p className="scale">
        <span>
          {scale.isCut && "≤ "}
          {format(scale.low)}
        </span>
        <i aria-hidden className={isShare ? "share" : undefined} />
        <span>
          {scale.isCut && "≥ "}
          {format(scale.high)}
        </span>
        {hasFailures && (
          <span>
            <span className="failed" aria-hidden>
              ✕
            </span>{" "}
            all failed
          </span>
        )}
        {hasFailures && (
          <span>
            <span className="failed" aria-hidden>
              ◥
            </span>{" "}
            some failed
          </span>
        )}
      </p>
    </>
  );
}

function shade(color: string, part: number): string {
  return `color-mix(in oklab, ${token(color)} ${Math.round(8 + 86 * part)}%, ${token("surface")})`;
}

/** Returns the value at a place of an axis, or its range. */
function label({ name, values, until }: Axis, place: number, isLong = false): string {
  const text = formatValue(values[place]);
  const end = until?.[place];
  const range = end !== undefined && end !== values[place] ? `${text} to ${formatValue(end)}` : text;
  return isLong ? `${name} = ${range}` : text;
}

function whereAxis({ name, values, until }: Axis, place: number): string {
  const end = until?.[place];
  if (end === undefined || end === values[place]) return whereItems({ [name]: values[place] });
  return `${celName(name)} >= ${formatValue(values[place])} && ${celName(name)} <= ${formatValue(end)}`;
}

interface TicksProps {
  axis: Axis;
  /** The size of a cell in this direction. */
  size: number;
  isVertical?: boolean;
}

/** The values beside a heat map, as many as have room. */
function Ticks({ axis, size, isVertical }: TicksProps) {
  const labels = axis.values.map((_, i) => label(axis, i));
  const room = isVertical
    ? LABEL_HEIGHT_PX
    : Math.min(Math.max(...labels.map((text) => text.length)), 12) * CHAR_PX + 8;
  const step = Math.ceil(room / Math.max(size, 1));
  const shown = isVertical ? labels.toReversed() : labels;
  return (
    <div className={isVertical ? "ticks vertical" : "ticks"} aria-hidden>
      <b className="cut">{axis.name}</b>
      {shown.map((text, i) => {
        const isShown = (isVertical ? shown.length - 1 - i : i) % step === 0;
        const middle = (i + 0.5) * size;
        return (
          isShown && (
            <span key={i} className="num" style={isVertical ? { top: middle } : { left: middle }}>
              {text.length > 12 ? `${text.slice(0, 11)}…` : text}
            </span>
          )
        );
      })}
    </div>
  );
}
