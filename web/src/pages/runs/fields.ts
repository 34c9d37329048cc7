import type { RunDetail, RunScores, RunSummary } from "../../api/schema";
import { digitsOf, flatten, formatReadable, numberOf, resultOf, withoutTags } from "../../parts/values";
import { STATISTICS, metricsOf } from "./scores";

/** The parameters and results of a run that can be columns. A longer object is data. */
const MAX_FIELDS = 1000;
/** The parameters, and the results, that are shown until the user chooses. */
const FIRST_COLUMNS = 4;

/** The parameters and numeric results of a run, by names like `params.rate` and `fit.mae`. */
export type Figures = Map<string, unknown>;

/** A row of the table. */
export interface Experiment extends RunSummary {
  /** `undefined`: they are not read yet. */
  figures?: Figures;
  logged?: RunScores;
}

/** A column that can be chosen, sorted and exported. */
export interface Field {
  id: string;
  title: string;
  group: "Run" | "Parameters" | "Metrics" | "Results";
  /** `undefined`: the run has no value. */
  valueOf: (run: Experiment) => unknown;
  /** The list shows it only if the user chooses it. */
  isOptional?: boolean;
}

/** Returns the same numbers as `rows()` in sdk/python/src/meson/_client/run_list.py. */
export function figuresOf({ params, steps }: Pick<RunDetail, "params" | "steps">): Figures {
  const results = steps
    .flatMap(({ name, outputs }) => flatten({ [name]: resultOf(outputs) }, MAX_FIELDS, Infinity))
    .filter(([name]) => !name.includes(".$"))
    .map(([name, value]) => [name, withoutTags(value)] as const);
  const settings = flatten(params, MAX_FIELDS, Infinity).filter(([, value]) => value !== null && value !== "");
  return new Map([
    ...settings.map(([name, value]) => [`params.${name}`, numberOf(value) ?? value] as const),
    ...results.flatMap(([name, value]) =>
      numberOf(value) === undefined && !digitsOf(value) ? [] : [[name, numberOf(value) ?? value] as const],
    ),
  ]);
}

const secondsOf = ({ started_at, finished_at }: Experiment) =>
  started_at ? ((finished_at ? Date.parse(finished_at) : Date.now()) - Date.parse(started_at)) / 1000 : undefined;

const OF_RUN: Field[] = [
  { id: "run.state", title: "State", group: "Run", valueOf: (run) => run.state },
  { id: "run.started_at", title: "Started", group: "Run", valueOf: (run) => run.started_at ?? undefined },
  { id: "run.seconds", title: "Time", group: "Run", valueOf: secondsOf },
];

const OF_PEOPLE: Field[] = [
  { id: "run.started_by", title: "Started by", group: "Run", valueOf: (run) => run.started_by || undefined },
  { id: "run.owner", title: "Owner", group: "Run", valueOf: (run) => run.owner || undefined },
];

function metricFields(runs: Experiment[]): Field[] {
  return metricsOf(runs.map(({ logged }) => logged?.scores ?? [])).flatMap(({ title, isOwn, falls }) =>
    STATISTICS.map((key): Field => ({
      id: `${key}:${title}`,
      title: key === "last" ? title : `${key} ${title}`,
      group: "Metrics",
      isOptional: key === (falls ? "max" : "min"),
      valueOf: ({ logged }) => {
        const score = logged?.scores.find(isOwn);
        return score && (score[key] ?? NaN);
      },
    })),
  );
}

/** Returns the columns in which at least one run has a value. */
export function fieldsOf(runs: Experiment[]): Field[] {
  const ids = new Set(runs.flatMap((run) => [...(run.figures?.keys() ?? [])]));
  const own = [...ids].map((id): Field => {
    const title = id.replace(/^params\./, "");
    return { id, title, group: title === id ? "Results" : "Parameters", valueOf: ({ figures }) => figures?.get(id) };
  });
  const isFilled = ({ valueOf }: Field) => runs.some((run) => valueOf(run) !== undefined);
  return [
    ...OF_RUN.filter(isFilled),
    ...own.filter(({ group }) => group === "Parameters"),
    ...metricFields(runs),
    ...own.filter(({ group }) => group === "Results"),
    ...OF_PEOPLE.filter(isFilled),
  ];
}

/** Chooses the columns that tell the runs apart: those whose values differ, and of these the ones that most runs have. */
export function usualFields(fields: Field[], runs: Experiment[]): Field[] {
  const scored = fields.map((field) => {
    const values = runs.map(field.valueOf).filter((value) => value !== undefined);
    const first = formatReadable(values[0]);
    const differs = values.some((value) => value !== values[0] && formatReadable(value) !== first);
    return { field, score: values.length + (differs ? runs.length : 0) };
  });
  scored.sort((a, b) => b.score - a.score);
  const chosen: Field[] = [];
  for (const { field } of scored) {
    const others = chosen.filter(({ group }) => group === field.group);
    if (others.length < FIRST_COLUMNS && !field.isOptional && !repeats(field, others, runs)) chosen.push(field);
  }
  return fields.filter((field) => field.group === "Run" || chosen.includes(field));
}

/** Returns whether other columns show each value of a column, because the workflow returns the result of a step. */
function repeats(field: Field, others: Field[], runs: Experiment[]): boolean {
  const isReturned = ({ id }: Field) => /^result(\.|$)/.test(id);
  const candidates = others.filter((other) => isReturned(other) !== isReturned(field));
  return runs.every((run) => {
    const value = field.valueOf(run);
    return value === undefined || candidates.some((other) => Object.is(other.valueOf(run), value));
  });
}

/** Sorts numbers before texts. Runs without a value, or with NaN, are last in both directions. */
export function sortRuns(runs: Experiment[], { valueOf }: Field, isDescending: boolean): Experiment[] {
  // A flag like `1e-3` keeps its text.
  const sorted = (value: unknown) =>
    typeof value === "string" && /^-?[\d.]+(e[-+]?\d+)?$/i.test(value) && Number.isFinite(Number(value))
      ? Number(value)
      : value;
  const rank = (value: unknown) =>
    value === undefined ? 3 : Number.isNaN(value) ? 2 : typeof value === "number" ? 0 : 1;
  const compare = (a: unknown, b: unknown) =>
    typeof a === "number" && typeof b === "number"
      ? Number(a > b) - Number(a < b)
      : formatReadable(a).localeCompare(formatReadable(b), "en", { numeric: true });
  return runs
    .map((run) => ({ run, value: sorted(valueOf(run)) }))
    .sort((a, b) => rank(a.value) - rank(b.value) || (isDescending ? -1 : 1) * compare(a.value, b.value))
    .map(({ run }) => run);
}
