import { useQuery } from "@tanstack/react-query";
import { useParams } from "wouter";
import { api, client, errorOf } from "../../api/client";
import { useDefinition } from "../../api/definition";
import type { Step } from "../../api/schema";
import { isInherited, workdirOf } from "../../parts/internals";
import { type Execution, before } from "./place";
import { type Stored, scopeOf } from "./scope";
import { type Lookup, evaluate, namesIn, valueOf } from "./template";

type Values = Record<string, unknown>;

/** The settings of a step, with values in the place of expressions. An expression with an unknown value stays as it is. */
export interface Inputs {
  inputs: Values;
  /** The names of the inputs that stay expressions. */
  open: string[];
  env: Values;
  artifacts: Values;
  program: Values;
}

/** Returns what one execution of a step of the page's run gets. */
export function useInputs(
  settings: Step,
  { iteration, items }: Execution,
): Partial<Inputs> & { params?: Values; error: Error | null } {
  const { run: id = "" } = useParams();
  const run = api.useQuery("get", "/v1/runs/{run}", { params: { path: { run: id } } }, { staleTime: Infinity }).data;
  const { definition } = useDefinition(id);
  const iterations: Stored["iterations"] = async (step, first, limit) => {
    const { data, error } = await client.GET("/v1/runs/{run}/steps/{step}/iterations", {
      params: { path: { run: id, step }, query: { after: before(first), limit } },
    });
    if (!data) throw errorOf(error);
    return data.items;
  };
  const progress = run?.steps.map((step) => [step.state, step.attempts, step.round]);
  const { data, error } = useQuery({
    queryKey: ["inputs", id, settings.name, iteration, progress],
    queryFn: () =>
      inputsOf(settings, scopeOf({ run: run!, definition: definition!, iterations }, settings.name, iteration, items)),
    enabled: Boolean(run && definition),
    // The values of another step or iteration must not appear.
    placeholderData: (previous, query) =>
      query?.queryKey[2] === settings.name && query.queryKey[3] === iteration ? previous : undefined,
  });
  return { ...data, params: run?.params, error };
}

async function inputsOf({ inputs = {}, env = {}, produces = [], kind }: Step, lookup: Lookup): Promise<Inputs> {
  const unknown = new Set<string>();
  const fill = async (templates: Record<string, string>): Promise<Values> => {
    const entries = Object.entries(templates).map(async ([name, template]) => {
      const value = await valueOf(template, lookup);
      if (value === undefined) unknown.add(template);
      return [name, value === undefined ? template : value] as const;
    });
    return Object.fromEntries(await Promise.all(entries));
  };
  const [given, program] = [await fill(inputs), programOf(kind)];
  // A command gets its inputs as a part of its text. For an input that is calculated, its variables are the best hint.
  const read = [...unknown, ...Object.values(program), ...Object.values(env)].flatMap(namesIn);
  for (const name of new Set(read.filter((name) => name.includes(".") && !/^(params|run)\./.test(name)))) {
    const value = await evaluate(name, lookup);
    if (value !== undefined) given[name] = value;
  }
  const { paths } = workdirOf({ env });
  const nameOf = (input: string) => paths.get(input) ?? input;
  return {
    inputs: Object.fromEntries(Object.entries(given).map(([name, value]) => [nameOf(name), value])),
    open: Object.keys(inputs)
      .filter((name) => !isInherited(name) && unknown.has(inputs[name]!))
      .map(nameOf),
    env: await fill(env),
    artifacts: await fill(Object.fromEntries(produces.map(({ name, id }) => [name, id]))),
    program: await fill(program),
  };
}

function programOf(kind: Step["kind"]): Record<string, string> {
  if (typeof kind !== "object") return {};
  if ("command" in kind)
    return "shell" in kind.command ? { shell: kind.command.shell } : { command: kind.command.argv.join(" ") };
  if ("docker" in kind) return { image: kind.docker.image, arguments: kind.docker.args.join(" ") };
  if ("spark" in kind) return { application: kind.spark.app, arguments: kind.spark.args.join(" ") };
  return {};
}
