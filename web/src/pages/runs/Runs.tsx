import { keepPreviousData } from "@tanstack/react-query";
import { useEffect, useMemo, useState } from "react";
import { Link } from "wouter";
import { api, pages, problemOf } from "../../api/client";
import type { RunSummary } from "../../api/schema";
import { useCan } from "../../api/session";
import { Button } from "../../parts/Button";
import { Card } from "../../parts/Card";
import { Empty } from "../../parts/Empty";
import { Filter } from "../../parts/Filter";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { ForTime, describeWhen } from "../../parts/RunTime";
import { Select } from "../../parts/Select";
import { type Column, Table, listOf } from "../../parts/Table";
import { formatPlural } from "../../parts/amounts";
import { quote } from "../../parts/cel";
import { shortId } from "../../parts/ids";
import { save } from "../../parts/save";
import { useUrlValue } from "../../parts/url";
import { namedTimeOf } from "../../parts/zoned";
import { MAX_RUNS } from "../compare/rows";
import { ChangeMany } from "./ChangeMany";
import { ColumnChoice } from "./ColumnChoice";
import { ScoreNotes } from "./ScoreNotes";
import { columnOf, widthsOf } from "./columns";
import { formatCsv } from "./csv";
import { type Experiment, type Field, fieldsOf, sortRuns, usualFields } from "./fields";
import { useFigures } from "./useFigures";
import { RUN_VARIABLES } from "./variables";
import "./runs.css";

/** To sort, the page reads up to this many runs by itself. */
const SORTED_RUNS = 1000;

const VIEWS = [
  { name: "All", where: "" },
  { name: "Running", where: "state == 'running'" },
  { name: "Failed", where: "state == 'failed'" },
  { name: "Succeeded", where: "state == 'succeeded'" },
];

/** The runs as a table of experiments, with their parameters and numeric results. */
export default function Runs() {
  const [where, setWhere] = useUrlValue("where");
  const [workflow, setWorkflow] = useUrlValue("workflow");
  const [sort, setSort] = useUrlValue("sort");
  const [chosen, setChosen] = useUrlValue("columns");
  const [isChoosing, setChoosing] = useState(false);
  const [isChanging, setChanging] = useState(false);
  const [compared, setCompared] = useState<string[]>([]);
  const toggle = (id: string) =>
    setCompared(compared.includes(id) ? compared.filter((other) => other !== id) : [...compared, id]);
  const name: Column<Experiment> = {
    head: "Run",
    cell: (run) => (
      <Name
        run={run}
        hasCommandColumn={shown.some(({ id, valueOf }) => id === "params.command" && valueOf(run) !== undefined)}
        isCompared={compared.includes(run.id)}
        isFull={compared.length >= MAX_RUNS}
        onCompare={() => toggle(run.id)}
      />
    ),
  };
  const mayChange = useCan("author");
  const query = api.useInfiniteQuery(
    "get",
    "/v1/runs",
    { params: { query: { where, workflow, limit: 100 } } },
    { ...pages, placeholderData: keepPreviousData },
  );
  const { onEnd } = listOf(query);
  const listed = useMemo(() => query.data?.pages.flatMap((page) => page.items) ?? [], [query.data]);
  const figures = useFigures(listed);
  const { fields, shown, rows, sorted } = useMemo(() => {
    const runs = listed.map((run): Experiment => ({ ...run, ...figures.data?.get(run.id) }));
    const fields = fieldsOf(runs);
    const ids = chosen.split(",");
    const sorted = fields.find(({ id }) => sort === id || sort === `-${id}`);
    const wanted = chosen
      ? fields.filter(({ id }) => ids.includes(encodeURIComponent(id)))
      : [sorted, ...usualFields(fields, runs)];
    const shown = fields.filter((field) => wanted.includes(field));
    return { fields, shown, sorted, rows: sorted ? sortRuns(runs, sorted, sort !== sorted.id) : runs };
  }, [listed, figures.data, chosen, sort]);
  const choose = (fields: Field[] | undefined) =>
    setChosen(fields ? fields.map(({ id }) => encodeURIComponent(id)).join() || "none" : "");
  const needsMore = sort !== "" && listed.length < SORTED_RUNS && !query.isError;
  useEffect(() => {
    if (needsMore) onEnd?.();
  });
  const isReading = figures.isPending || figures.isPlaceholderData || (needsMore && query.hasNextPage);
  const columns = shown.map((field) => columnOf(field, rows, sort, setSort));
  const workflows = [...new Set([workflow, ...listed.map((run) => run.workflow)])].filter(Boolean).sort();
  const condition = workflow ? `workflow == ${quote(workflow)}${where && ` && (${where})`}` : where;
  const isWrongFilter = query.error && where && problemOf(query.error).code === "bad_input";
  return (
    <Page
      title="Runs"
      className="runs"
      actions={
        <>
          <Filter
            label="Filter runs with an expression"
            placeholder="state == 'failed' && params.lr > 0.1"
            variables={RUN_VARIABLES}
            value={where}
            onChange={setWhere}
            error={isWrongFilter ? query.error : undefined}
          />
          {mayChange && <Button onClick={() => setChanging(true)}>Change all…</Button>}
        </>
      }
    >
      <div className="views" role="group" aria-label="Usual filters">
        <Select
          label="Workflow"
          options={[["", "All workflows"], ...workflows]}
          value={workflow}
          onChange={setWorkflow}
          isSmall
        />
        {VIEWS.map((view) => (
          <Button key={view.name} look="quiet" aria-pressed={view.where === where} onClick={() => setWhere(view.where)}>
            {view.name}
          </Button>
        ))}
        <span className="tools">
          {compared.length > 0 && (
            <Link href={`/compare?runs=${compared}`} className="btn">
              Compare {compared.length === 1 ? "with the run before" : `${compared.length} runs`}
            </Link>
          )}
          {compared.length === 0 && rows.length > 1 && !isReading && (
            <Link
              href={`/compare?runs=${rows.slice(0, MAX_RUNS).map(({ id }) => id)}&sort=${encodeURIComponent(sort)}`}
              className="btn"
            >
              Compare {rows.length > MAX_RUNS ? `the first ${MAX_RUNS}` : `all ${rows.length}`}
            </Link>
          )}
          {rows.length > 0 && (
            <>
              <Button onClick={() => setChoosing(true)}>Columns…</Button>
              <Button
                busy={isReading || figures.isError}
                title={`${formatPlural(rows.length, "run")}, with the columns that are shown`}
                onClick={() => exportRuns(rows, shown)}
              >
                Export CSV
              </Button>
            </>
          )}
        </span>
      </div>
      {query.error && !isWrongFilter && <Problem error={query.error} />}
      {figures.error && <Problem error={figures.error} />}
      {sorted && (isReading || query.hasNextPage) && (
        <p className="soft partly" role="status">
          {isReading
            ? "Reading more runs to sort them…"
            : `This order covers the newest ${formatPlural(rows.length, "run")}. `}
          {!isReading && <Button onClick={onEnd}>Add older runs</Button>}
        </p>
      )}
      {query.data && (
        <Card>
          <div className="wide scrolls" tabIndex={0} role="region" aria-label="Table of runs">
            <div style={widthsOf(columns)}>
              <Table
                label="Runs"
                columns={[name, ...columns.map(({ column }) => column)]}
                rows={rows}
                rowKey={(run) => run.id}
                rowHeight={44}
                onEnd={sort ? undefined : onEnd}
              />
            </div>
          </div>
          <ScoreNotes runs={rows} />
          {rows.length === 0 && !query.hasNextPage && <NothingFound where={condition} />}
        </Card>
      )}
      {isChanging && <ChangeMany where={condition} onClose={() => setChanging(false)} />}
      {isChoosing && (
        <ColumnChoice fields={fields} shown={shown} onChange={choose} onClose={() => setChoosing(false)} />
      )}
    </Page>
  );
}

function exportRuns(runs: Experiment[], fields: Field[]) {
  const columns = runs.some(namedTimeOf) ? [{ id: "run.time", valueOf: namedTimeOf }, ...fields] : fields;
  const head = ["run.id", "run.workflow", ...columns.map(({ id }) => id)];
  const rows = runs.map((run) => [run.id, run.workflow, ...columns.map(({ valueOf }) => valueOf(run))]);
  // Excel needs the byte order mark to recognize UTF-8.
  save("runs.csv", new Blob(["\ufeff", formatCsv([head, ...rows])], { type: "text/csv" }));
}

interface NameProps {
  run: RunSummary;
  hasCommandColumn: boolean;
  isCompared: boolean;
  /** No more runs can be compared. */
  isFull: boolean;
  onCompare: () => void;
}

function Name({ run, hasCommandColumn, isCompared, isFull, onCompare }: NameProps) {
  const hidden = ["git_commit", "git_dirty", hasCommandColumn && "command"];
  const tags = Object.entries(run.tags ?? {})
    .filter(([name]) => !hidden.includes(name))
    .map(([name, value]) => `${name}=${value}`);
  return (
    <>
      <input
        type="checkbox"
        className="hide-s"
        title={isFull ? `Compare at most ${MAX_RUNS} runs` : "Compare"}
        disabled={isFull && !isCompared}
        aria-label={`Compare the run of ${run.workflow} ${describeWhen(run)}`}
        checked={isCompared}
        onChange={onCompare}
      />
      <Link href={`/runs/${run.id}`} className="cover name" title={run.id}>
        {run.workflow}
      </Link>{" "}
      <ForTime time={namedTimeOf(run)} />
      {run.version && <span className="muted">v{run.version} </span>}
      <span className="muted id">{shortId(run.id)} </span>
      <span className="soft">{tags.join(" ")}</span>
    </>
  );
}

function NothingFound({ where }: { where: string }) {
  if (where) return <Empty title="No run matches the filter" />;
  return (
    <Empty title="No runs yet">
      <p>
        Start a workflow from its page, or run a file: <code>mesonctl run train.star</code>
      </p>
    </Empty>
  );
}
