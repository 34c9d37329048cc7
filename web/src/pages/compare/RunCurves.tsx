import { type UseQueryResult, useQueries } from "@tanstack/react-query";
import { type ReactNode, useMemo, useState } from "react";
import { api } from "../../api/client";
import type { Definition, RunCurves as Found, RunDetail } from "../../api/schema";
import { Card } from "../../parts/Card";
import { Problem } from "../../parts/Problem";
import { Curves, LineLegend, useLogScale } from "../../parts/plot/Curves";
import { type Line, colorOf } from "../../parts/plot/lines";
import { FIRST_OF_EACH_STEP, curvesOf } from "../../parts/plot/useCurves";
import { bestTrialOf } from "../loop/best";

/** The iterations of one run that a chart shows. */
const MAX_ITERATIONS = 16;

/** React Query returns the same value while the results are the same. */
const combine = (results: UseQueryResult<Found, unknown>[]) => ({
  found: results.map(({ data }) => data),
  error: results.find(({ error }) => error)?.error,
});

interface Props {
  runs: RunDetail[];
  names: string[];
}

/** The metrics of the compared runs, with a card for each step and a color for each run. */
export function RunCurves({ runs, names }: Props): ReactNode {
  const { found, error } = useQueries({
    queries: runs.map((run) => curvesOf(run.id, FIRST_OF_EACH_STEP, !run.finished_at)),
    combine,
  });
  const steps = new Set(found.flatMap((it) => it?.curves.map(({ step }) => step) ?? []));
  const titles = new Map(runs.flatMap((run) => run.steps.map(({ name, title }) => [name, title] as const)));
  return (
    <>
      {error !== undefined && <Problem error={error} />}
      {[...titles].map(
        ([step, title]) => steps.has(step) && <OfStep key={step} runs={runs} names={names} step={step} title={title} />,
      )}
    </>
  );
}

function OfStep({ runs, names, step, title }: Props & { step: string; title: string }) {
  const [active, onActive] = useState<string>();
  const { isLog, logSwitch } = useLogScale();
  const definitions = useQueries({
    queries: runs.map(({ id, steps }) =>
      api.queryOptions(
        "get",
        "/v1/runs/{run}/definition",
        { params: { path: { run: id } } },
        { staleTime: "static", enabled: steps.some(({ program }) => program === "best_trial") },
      ),
    ),
  });
  const best = runs.map((run, i) => {
    const definition = definitions[i]?.data as Definition | undefined;
    return definition && bestTrialOf(definition, run, step);
  });
  const { found, error } = useQueries({
    queries: runs.map((run, i) => ({
      ...curvesOf(run.id, { step, iterations: best[i], limit: MAX_ITERATIONS }, !run.finished_at),
      enabled: !definitions[i]?.isLoading,
    })),
    combine,
  });
  const lines = useMemo(
    () =>
      found.flatMap((it, i) =>
        (it?.curves ?? []).map((curve): Line => ({
          curve,
          key: `${i} ${curve.iteration}`,
          label: curve.iteration ? `${names[i]}, iteration ${curve.iteration}` : names[i]!,
          color: colorOf(i),
        })),
      ),
    [found, names.join()],
  );
  return (
    <Card title={`Curves of ${title}`} actions={logSwitch}>
      <div className="content">
        {error !== undefined && <Problem error={error} />}
        <Curves lines={lines} isLog={isLog} active={active} onActive={onActive}>
          <LineLegend
            looks={names.map((label, i) => ({ label, color: colorOf(i) }))}
            onPoint={(i) => onActive(lines.find(({ key }) => key.startsWith(`${i} `))?.key)}
          />
        </Curves>
        <p className="remark">
          {best.some(Boolean) && "A finished search has the curve of its best trial. "}
          {found.some((it) => it?.omitted) && `Only the first ${MAX_ITERATIONS} iterations of each run are drawn.`}
        </p>
      </div>
    </Card>
  );
}
