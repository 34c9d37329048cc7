import { useQuery } from "@tanstack/react-query";
import { useParams } from "wouter";
import { api } from "../../api/client";
import { useDefinition } from "../../api/definition";
import { readIterations } from "../../api/iterations";
import type { Step } from "../../api/schema";
import { argvOf } from "../../parts/command";
import { isInherited, pathsOf } from "../../parts/internals";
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
  /** The settings that Meson has added for the process. */
  internals: Values;
}

/** Returns what one execution of a step of the page's run gets. */
export function useInputs(
  settings: Step,
  { iteration, items }: Execution,
): Partial<Inputs> & { params?: Values; error: Error | null } {
  const { run: id = "" } = useParams();
  const run = api.useQuery("get", "/v1/runs/{run}", { params: { path: { run: id } } }, { staleTime: Infinity }).data;
  const { definition } = useDefinition(id);
  const iterations: Stored["iterations"] = (step, first, limit) =>
    readIterations(id, step, { after: before(first), limit });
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

async function inputsOf(step: Step, lookup: Lookup): Promise<Inputs> {
  const { inputs = {}, env = {}, produces = [], options, workdir, dynamic, image } = step;
  const unknown = new Set<string>();
  const fill = async (templates: Record<string, string>): Promise<Values> => {
    const entries = Object.entries(templates).map(async ([name, template]) => {
      const value = await valueOf(template, lookup);
      if (value === undefined) unknown.add(template);
      return [name, value === undefined ? template : value] as const;
    });
    return Object.fromEntries(await Promise.all(entries));
  };
  const [given, program] = [await fill(inputs), programOf(step)];
  // A command gets its inputs as a part of its text. For an input that is calculated, its variables are the best hint.
  const read = [...unknown, ...Object.values(program), ...Object.values(env)].flatMap(namesIn);
  for (const name of new Set(read.filter((name) => name.includes(".") && !/^(params|run)\./.test(name)))) {
    const value = await evaluate(name, lookup);
    if (value !== undefined) given[name] = value;
  }
  const paths = pathsOf(step);
  const nameOf = (input: string) => paths.get(input) ?? input;
  return {
    inputs: Object.fromEntries(Object.entries(given).map(([name, value]) => [nameOf(name), value])),
    open: Object.keys(inputs)
      .filter((name) => !isInherited(name) && unknown.has(inputs[name]!))
      .map(nameOf),
    env: await fill(env),
    artifacts: await fill(Object.fromEntries(produces.map(({ name, id }) => [name, id]))),
    program: await fill(program),
    internals: {
      ...Object.fromEntries(Object.entries({ options, workdir, dynamic }).filter(([, value]) => value)),
      ...(image && (await fill({ image }))),
    },
  };
}

function programOf(step: Step): Record<string, string> {
  const { kind } = step;
  if (typeof kind !== "object") return {};
  if ("command" in kind) {
    const [{ command }, argv] = [kind, argvOf(step)];
    if ("shell" in command) return command;
    if ("function" in command) return { function: command.function.target };
    return { command: argv.join(" ") || Object.keys(command).join() };
  }
  if ("docker" in kind) return { image: kind.docker.image, arguments: kind.docker.args.join(" ") };
  if ("spark" in kind) return { application: kind.spark.app, arguments: kind.spark.args.join(" ") };
  return {};
}
