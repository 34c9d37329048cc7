import { type ReactNode, useMemo, useState } from "react";
import { Button } from "../Button";
import { FileName } from "../FileName";
import { SearchField } from "../SearchField";
import { formatCount, formatDigits } from "../amounts";
import { useUrlValue } from "../url";
import { CurveChart } from "./CurveChart";
import type { Linked } from "./Drawing";
import { Points } from "./Points";
import { type Line, type Look, byMetric, hasOnlyPoints, newestStep } from "./lines";

/** More charts than this need a filter or a click. */
const FIRST_CHARTS = 12;

/** Returns whether the charts of the page have a logarithmic scale, and the switch for it. */
export function useLogScale(): { isLog: boolean; logSwitch: ReactNode } {
  const [scale, setScale] = useUrlValue("scale");
  const isLog = scale === "log";
  const logSwitch = (
    <label className="log-switch">
      <input type="checkbox" checked={isLog} onChange={() => setScale(isLog ? "" : "log")} />
      Log scale
    </label>
  );
  return { isLog, logSwitch };
}

interface Props extends Linked {
  /** Keep the array the same while the data is the same. */
  lines: Line[];
  isLog: boolean;
  /** Above the charts. */
  children?: ReactNode;
}

/** A chart for each metric. Metrics with a single value come first, as numbers. */
export function Curves({ lines, isLog, children, ...linked }: Props): ReactNode {
  const [filter, setFilter] = useState("");
  const [showsAll, setShowsAll] = useState(false);
  const all = useMemo(() => byMetric(lines), [lines]);
  const found = all.filter(([name]) => name.toLowerCase().includes(filter.trim().toLowerCase()));
  const numbers = found.filter(([, lines]) => hasOnlyPoints(lines));
  const charts = found.filter(([, lines]) => !hasOnlyPoints(lines));
  const first = (metrics: typeof all) => (showsAll ? metrics : metrics.slice(0, FIRST_CHARTS));
  return (
    <div className="curves">
      <div className="tools">
        {all.length > FIRST_CHARTS && (
          <SearchField
            label="Filter metrics"
            placeholder={`Filter ${all.length} metrics`}
            value={filter}
            onChange={setFilter}
          />
        )}
        {children}
      </div>
      {found.length === 0 && filter && <p className="muted">No metric has this text in its name.</p>}
      <div className="single">
        {first(numbers).map(([name, lines]) => (
          <figure key={name}>
            <figcaption>{name}</figcaption>
            <Points name={name} lines={lines} />
          </figure>
        ))}
      </div>
      <div className="charts">
        {first(charts).map(([name, lines]) => (
          <figure key={name}>
            <figcaption>
              <b className="cut">
                <FileName name={name} />
              </b>
              {lines.length === 1 && <Newest line={lines[0]!} />}
            </figcaption>
            <CurveChart name={name} lines={lines} isLog={isLog} height={all.length > 2 ? 180 : 240} {...linked} />
          </figure>
        ))}
      </div>
      {!showsAll && Math.max(numbers.length, charts.length) > FIRST_CHARTS && (
        <Button onClick={() => setShowsAll(true)}>Show all {found.length} metrics</Button>
      )}
    </div>
  );
}

function Newest({ line: { curve } }: { line: Line }) {
  const { last } = curve;
  const step = newestStep(curve);
  return (
    <>
      {typeof last === "number" ? (
        <span className="num">{formatDigits(last)}</span>
      ) : (
        <span className="error">NaN</span>
      )}
      <span className="muted num">{step !== undefined && `at step ${formatCount(step)}`}</span>
    </>
  );
}

interface LegendProps {
  looks: Pick<Look, "label" | "color">[];
  /** Gets the index of the name under the pointer. */
  onPoint?: (index: number | undefined) => void;
}

/** Names the colors of lines. */
export function LineLegend({ looks, onPoint }: LegendProps): ReactNode {
  return (
    <ul className="line-legend">
      {looks.map(({ label, color }, i) => (
        <li key={label + color} onPointerEnter={() => onPoint?.(i)} onPointerLeave={() => onPoint?.(undefined)}>
          <i className="swatch" style={{ background: color }} />
          <span className="cut">{label}</span>
        </li>
      ))}
    </ul>
  );
}
