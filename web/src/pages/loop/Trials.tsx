import { useQuery } from "@tanstack/react-query";
import { type ReactNode, useMemo, useState } from "react";
import { client, readPages } from "../../api/client";
import type { NodeKindForEach, RunDetail, Search, StepView } from "../../api/schema";
import { Card } from "../../parts/Card";
import { Empty } from "../../parts/Empty";
import { Loading } from "../../parts/Loading";
import { Problem } from "../../parts/Problem";
import { LineLegend } from "../../parts/plot/Curves";
import { CLEAR_COLORS, type Look, colorOf } from "../../parts/plot/lines";
import { MAX_CURVES } from "../../parts/plot/useCurves";
import { Coordinates } from "./Coordinates";
import { Leaderboard } from "./Leaderboard";
import { CHART_PX, CurvesCard } from "./LoopCurves";
import { formatSample } from "./dimensions";
import { type Trial, hasEnded, rank } from "./trials";

const ITERATIONS = "/v1/runs/{run}/steps/{step}/iterations";
const PAGE = 1000;
/** Parallel coordinates with more variables need the whole width. */
const MAX_BESIDE = 4;

interface Props {
  run: RunDetail;
  step: StepView;
  loop: NodeKindForEach;
  search: Search;
  /** The iteration of the outer loops. */
  within: string;
  /** The link to the page of the search. With it, only the best trials and the curves are shown. */
  more?: ReactNode;
  onOpen: (iteration: string) => void;
}

/** The trials of a search: their curves, their values and their order. All three highlight the same trial. */
export default function Trials({ run, step, loop, search, within, more, onOpen }: Props): ReactNode {
  const [active, onActive] = useState<string>();
  const path = { run: run.id, step: step.name };
  const { data, error } = useQuery({
    // The event stream refreshes queries with a key of this shape.
    queryKey: ["get", ITERATIONS, { params: { path } }, "trials", within],
    queryFn: () =>
      readPages((after) => client.GET(ITERATIONS, { params: { path, query: { after, within, limit: PAGE } } })),
  });
  const isOver = hasEnded(run, step);
  const variables = useMemo(() => loop.over.map(([name]) => name), [loop]);
  const trials = useMemo(() => rank(data ?? [], search.maximize, isOver), [data, search, isOver]);
  const looks = useMemo(() => {
    // A few trials keep their colors while their order changes. Of many, the best ones get the clearest colors.
    const isFew = trials.every(({ number }) => number < CLEAR_COLORS);
    return trials.map((trial, i) => lookOf(trial, variables, colorOf(isFew ? trial.number : i)));
  }, [trials, variables]);
  const leaders = useMemo(() => looks.slice(0, MAX_CURVES), [looks]);
  if (!data) return error ? <Problem error={error} /> : <Loading />;
  if (trials.length === 0)
    return (
      <Card>
        <Empty title={run.finished_at ? "No trial has started" : "No trial has started yet"} />
      </Card>
    );

  const linked = { active, onActive, onOpen };
  const legend = looks.slice(0, CLEAR_COLORS).map((look, i) => ({ ...look, label: `Trial ${trials[i]!.number}` }));
  const leaderboard = <Leaderboard {...{ trials, looks, variables, search, more }} {...linked} />;
  const curves = (
    <CurvesCard
      run={run}
      step={step.name}
      looks={leaders}
      legend={more ? legend : undefined}
      metric={search.metric}
      {...linked}
    >
      {trials.length > MAX_CURVES && <p className="remark">Only the best {MAX_CURVES} trials are drawn.</p>}
    </CurvesCard>
  );
  if (more)
    return (
      <>
        {leaderboard}
        {curves}
      </>
    );
  return (
    <>
      <div className={variables.length > MAX_BESIDE ? "stack" : "cards"}>
        {curves}
        <Card title="Parallel coordinates" className="chart-card">
          <div className="content">
            <Coordinates {...{ trials, looks, variables, search }} height={CHART_PX} {...linked} />
            <LineLegend looks={legend} onPoint={(i) => onActive(legend[i ?? -1]?.key)} />
          </div>
        </Card>
      </div>
      {leaderboard}
    </>
  );
}

function lookOf(
  { iteration, number, items, status, isBest, training }: Trial,
  variables: string[],
  color: string,
): Look {
  const values = variables.map((name) => `${name} = ${formatSample(items[name])}`).join(", ");
  const isLeading = status.look === "succeeded" || status.look === "running";
  return {
    key: iteration,
    label: `Trial ${number}, ${status.label}: ${values}`,
    color,
    weight: isBest ? "strong" : isLeading ? undefined : "faint",
    isOutlier: training?.diverged,
  };
}
