import { useQuery } from "@tanstack/react-query";
import { type ReactNode, useMemo } from "react";
import { useIterations } from "../../api/iterations";
import type { RunDetail } from "../../api/schema";
import { Card } from "../../parts/Card";
import { Loading } from "../../parts/Loading";
import { Problem } from "../../parts/Problem";
import { Select } from "../../parts/Select";
import { CurveChart } from "../../parts/plot/CurveChart";
import { LineLegend, useLogScale } from "../../parts/plot/Curves";
import type { Linked } from "../../parts/plot/Drawing";
import { Points } from "../../parts/plot/Points";
import { CLEAR_COLORS, type Look, colorOf, hasOnlyPoints, sortMetrics } from "../../parts/plot/lines";
import { MAX_CURVES, curvesOf, useLoopCurves } from "../../parts/plot/useCurves";
import { stateOf } from "../../parts/states";
import { useUrlValue } from "../../parts/url";
import { formatItems } from "../step/place";

export const CHART_PX = 280;
const FAILED = "var(--failed)";

interface CardProps extends Linked {
  run: RunDetail;
  step: string;
  /** The iterations to draw, by their keys. The first one is on top. */
  looks: Look[];
  /** The metric that is shown first. */
  metric: string;
  /** The name of the chosen metric in the URL. Each card of a page needs its own. */
  choiceKey?: string;
  /** The looks that the legend names. */
  legend?: Look[];
  /** Below the chart. */
  children: ReactNode;
}

/** One metric of many iterations, with a menu for the other metrics. */
export function CurvesCard({
  run,
  step,
  looks,
  metric,
  choiceKey = "metric",
  legend,
  children,
  ...linked
}: CardProps): ReactNode {
  const [chosen, setChosen] = useUrlValue(choiceKey);
  const { isLog, logSwitch } = useLogScale();
  const name = chosen || metric;
  const keys = looks.map(({ key }) => key);
  const { data, error, isLoading } = useLoopCurves(run.id, step, name, keys, !run.finished_at);
  const lines = useMemo(() => {
    const curves = new Map(data?.curves.map((curve) => [curve.iteration, curve]));
    return looks.flatMap((look) => (curves.has(look.key) ? { ...look, curve: curves.get(look.key)! } : []));
  }, [data, looks]);
  const isPoints = lines.length > 0 && hasOnlyPoints(lines);
  const names = sortMetrics([...new Set([name, ...(data?.names ?? [])])]);
  return (
    <Card
      title="Curves"
      className="chart-card"
      actions={
        <>
          <Select label="Metric" options={names} value={name} onChange={setChosen} />
          {!isPoints && logSwitch}
        </>
      }
    >
      <div className="content">
        {error && <Problem error={error} />}
        {isPoints ? (
          <Points name={name} lines={lines} />
        ) : lines.length > 0 ? (
          <CurveChart name={lines[0]!.curve.name} lines={lines} isLog={isLog} height={CHART_PX} {...linked} />
        ) : (
          <p className="muted nothing" style={{ height: CHART_PX }}>
            {isLoading && <Loading />}
            {(data || looks.length === 0) && `No iteration has logged ${name}${run.finished_at ? "" : " yet"}.`}
          </p>
        )}
        {!isPoints && legend && <LineLegend looks={legend} onPoint={(i) => linked.onActive?.(legend[i ?? -1]?.key)} />}
        {children}
      </div>
    </Card>
  );
}

interface Props {
  run: RunDetail;
  step: string;
  within: string;
  /** Missing: the page has no filter. */
  where?: string;
  onOpen: (iteration: string) => void;
}

/** The curves of the iterations that match the filter of the page. A loop without metrics has none. */
export default function LoopCurves({ run, step, within, where, onOpen }: Props): ReactNode {
  const { data: first } = useQuery(curvesOf(run.id, { step, limit: 1 }, !run.finished_at));
  const [metric] = sortMetrics(first?.names ?? []);
  // `after` keeps this query apart from the paged one of `Found`, which caches another shape.
  const { data } = useIterations(run.id, step, { where, within, after: "", limit: MAX_CURVES }, metric !== undefined);
  const isFew = (data?.items.length ?? 0) <= CLEAR_COLORS;
  const looks = useMemo(
    () =>
      (data?.items ?? [])
        .map(({ iteration, items, state }, i): Look => ({
          key: iteration,
          label: formatItems(items),
          ...(!isFew && stateOf(state).look === "failed"
            ? { color: FAILED, weight: "strong" }
            : { color: colorOf(isFew ? i : 0) }),
        }))
        .sort((a, b) => Number(b.weight === "strong") - Number(a.weight === "strong")),
    [data, isFew],
  );
  if (metric === undefined) return null;
  return (
    <CurvesCard
      run={run}
      step={step}
      looks={looks}
      legend={isFew ? looks : undefined}
      metric={metric}
      choiceKey={where === undefined ? `metric-${step}` : undefined}
      onOpen={onOpen}
    >
      <p className="remark">
        {looks.some(({ color }) => color === FAILED) && "Failed iterations are red. "}
        {where && "These iterations match the filter below. "}
        {data?.next && `Only the first ${MAX_CURVES} iterations are drawn. `}
        {data?.next && where !== undefined && "The filter below chooses others."}
      </p>
    </CurvesCard>
  );
}
