import { Suspense, lazy, useRef } from "react";
import { Link, useParams, useSearchParams } from "wouter";
import { api } from "../../api/client";
import { useRun } from "../../api/run";
import type { Definition, StepProgress } from "../../api/schema";
import { Button } from "../../parts/Button";
import { Empty } from "../../parts/Empty";
import { Loading } from "../../parts/Loading";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { RunCrumbs } from "../../parts/RunCrumbs";
import { formatCount, formatPlural } from "../../parts/amounts";
import { isCalls } from "../../parts/dynamic";
import { stateOf } from "../../parts/states";
import { useUrlValue } from "../../parts/url";
import { stepNamed, stepsIn } from "../step/place";
import { Answers } from "./Answers";
import { CallChoice } from "./CallChoice";
import { Failures } from "./Failures";
import { Found } from "./Found";
import { Grid } from "./Grid";
import { HeatMap } from "./HeatMap";
import { Opened } from "./Opened";
import { Outer } from "./Outer";
import { forEachAround, loopsAround } from "./loops";
import "./loop.css";

const LoopCurves = lazy(() => import("./LoopCurves"));
const Trials = lazy(() => import("./Trials"));

/** What belongs to an opened iteration in the URL. */
const OPENED = ["iteration", "tab", "attempt", "stream", "rank"];

/** The state in the history of the browser after an iteration was opened on this page. */
const IS_ABOVE = "above the loop";

/** All iterations of a step in a `for_each`. */
export default function Loop() {
  const { run: id = "", step: name = "" } = useParams();
  const [params, setParams] = useSearchParams();
  const [chosen, setWithin] = useUrlValue("within");
  const [where, setWhere] = useUrlValue("where");
  const iteration = params.get("iteration");
  const found = useRef<HTMLDivElement>(null);
  const { run, definition, error } = useRun(id);
  const loops = definition ? loopsAround(definition, name) : [];
  const isInCall = loops.length > 1 && loops.some(isCalls);
  const within = chosen || (isInCall ? "0" : "");
  const progress = api.useQuery("get", "/v1/runs/{run}/steps/{step}/progress", {
    params: { path: { run: id, step: name }, query: { within } },
  });

  const open = (iteration: string) => setParams({ ...Object.fromEntries(params), iteration }, { state: IS_ABOVE });
  const openCurves = (iteration: string) =>
    setParams({ ...Object.fromEntries(params), iteration, tab: "curves" }, { state: IS_ABOVE });
  const close = () => {
    const isAbove = history.state === IS_ABOVE;
    setParams(
      [...params].filter(([key]) => !OPENED.includes(key)),
      { replace: true },
    );
    // The entry before is this page without the iteration.
    if (isAbove) history.back();
  };
  const show = (where: string) => {
    setWhere(where);
    found.current?.focus({ preventScroll: true });
    found.current?.scrollIntoView({
      behavior: matchMedia("(prefers-reduced-motion: reduce)").matches ? "instant" : "smooth",
    });
  };

  const problem = error ?? progress.error;
  if (!run || !definition || !progress.data)
    return <Page title={name}>{problem ? <Problem error={problem} /> : <Loading />}</Page>;
  const forEach = forEachAround(definition, name);
  const loop = forEach.at(-1);
  const step = run.steps.find((step) => step.name === name);
  if (!step || !loop)
    return (
      <Page title={name}>
        <Empty title={`${name} is not a step in a for_each`} />
      </Page>
    );

  const outer = forEach.slice(0, -1).flatMap(({ over }) => over.map(([name]) => name));
  // A `repeat` around the loop shows its newest round.
  const place = within || (loops.length > 1 && outer.length === 0 ? String((step.round ?? 1) - 1) : "");
  const siblings = stepsIn(definition, definition.nodes[loop.body]!);
  const inner = progress.data.variables.filter((variable) => !outer.includes(variable.name));
  const { failures, numbers, durations } = progress.data;
  const search = stepNamed(definition, name)?.search;
  const over = [...(within ? [] : outer), loop.over.map(([name]) => name).join(loop.zip ? ", " : " × ")].join(" × ");
  const common = { run, step: name, within };
  return (
    <Page
      title={step.title}
      className="loop"
      crumbs={<RunCrumbs run={run} href={`/runs/${id}?step=${name}`} />}
      info={
        <span className="soft">
          {formatPlural(progress.data.iterations.total, search ? "trial" : over ? "iteration" : "call")}
          {over && (
            <>
              {" "}
              over <b>{over}</b>
            </>
          )}
          {isInCall && chosen && ` in call ${chosen}`}
          {search && (
            <>
              {" "}
              for the {search.maximize ? "highest" : "lowest"} <b>{search.metric}</b>
            </>
          )}
        </span>
      }
      actions={
        <>
          {outer.length > 0 && <Outer run={id} step={name} names={outer} within={within} onChange={setWithin} />}
          {isInCall && <CallChoice run={id} step={name} call={Number(within)} onChange={setWithin} />}
          {siblings.length > 1 && <Siblings run={id} definition={definition} names={siblings} />}
        </>
      }
    >
      <Answers run={run} progress={progress.data} isSearch={Boolean(search)} />
      {outer.length > 0 && !within ? (
        <p className="soft">Choose a {outer.join(" and a ")} above to see every iteration.</p>
      ) : search ? (
        <Suspense fallback={<Loading />}>
          <Trials run={run} step={step} loop={loop} search={search} within={place} onOpen={openCurves} />
        </Suspense>
      ) : (
        <Grid
          {...common}
          run={id}
          within={place}
          loop={loop}
          variables={inner}
          actions={<Counts progress={progress.data} onShow={show} />}
          onOpen={open}
        />
      )}
      <Suspense>{!search && <LoopCurves {...common} where={where} onOpen={openCurves} />}</Suspense>
      <div className="cards">
        {(failures.count > 0 || (!search && !run.finished_at)) && <Failures {...common} onOpen={open} onShow={show} />}
        {!search && over && (failures.count > 0 || numbers.length > 0 || durations) && (
          <HeatMap {...common} run={id} progress={progress.data} onShow={show} />
        )}
      </div>
      {(!search || failures.count > 0 || where) && (
        <Found {...common} ref={found} progress={progress.data} where={where} onFilter={setWhere} onOpen={open} />
      )}
      {iteration && <Opened run={run} definition={definition} step={step} iteration={iteration} onClose={close} />}
    </Page>
  );
}

/** The other steps of the loop's body. */
function Siblings({ run, definition, names }: { run: string; definition: Definition; names: string[] }) {
  const { step } = useParams();
  return (
    <nav aria-label="Steps of this loop" className="views">
      {names.map((name) => (
        <Link
          key={name}
          href={`/runs/${run}/loops/${name}`}
          className="btn quiet"
          aria-current={name === step ? "page" : undefined}
        >
          {stepNamed(definition, name)?.title || name}
        </Link>
      ))}
    </nav>
  );
}

/** The legend of the grid. A click lists the iterations in this state. */
function Counts({ progress: { states }, onShow }: { progress: StepProgress; onShow: (where: string) => void }) {
  const labels = [...new Set(Object.keys(states).map((name) => stateOf(name).label))];
  return (
    <ul className="counts">
      {labels.map((label) => {
        const names = Object.keys(states).filter((name) => stateOf(name).label === label);
        const { look, mark } = stateOf(names[0]!);
        const count = names.reduce((sum, name) => sum + states[name]!, 0);
        return (
          <li key={label}>
            <Button look="quiet" onClick={() => onShow(names.map((name) => `state == '${name}'`).join(" || "))}>
              <span className={`mark ${look}`} aria-hidden>
                {mark}
              </span>
              {formatCount(count)} {label}
            </Button>
          </li>
        );
      })}
    </ul>
  );
}
