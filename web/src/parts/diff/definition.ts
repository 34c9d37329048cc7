// Writes a definition for people: a block for each node, and a line for each setting.
import type { Definition, Node, Step } from "../../api/schema";
import { formatBytes, formatCpus } from "../amounts";
import { argvOf } from "../command";
import { AS_PYTHON, isInherited, isInternalProgram, pathsOf } from "../internals";
import { joinWords } from "../shell";
import { fileOf, isObject } from "../values";

/** The fields whose numbers are positions of nodes. A new step shifts them, so the text has names instead. */
const CHILDREN = ["sequence", "branches", "children", "body", "then", "otherwise"];
/** The fields of a step that get no line. Its name is the heading of its block. */
const HIDDEN = new Set(["name", "kind", "flavour", "options", "image", "dynamic", "used_again"]);
const SHORT_DIGEST = "sha256:".length + 12;

/** Returns what the user has written, without the internals of Meson. */
export function describeDefinition({ nodes, params = [], ...others }: Definition): string {
  const settings = { ...others, format: undefined, root: undefined };
  const parameters = Object.fromEntries(params.map(({ name, ...param }) => [name, param]));
  const blocks = nodes.map(({ kind }) => {
    if ("step" in kind) return [`step ${kind.step.name}`, ...linesOf(settingsOf(kind.step))];
    const fields = "sequence" in kind ? kind : (Object.values(kind)[0] as object);
    const named = Object.entries(fields).map(([name, value]: [string, unknown]) => [
      name,
      CHILDREN.includes(name)
        ? [value ?? []]
            .flat()
            .map((id) => nameOf(nodes[Number(id)]))
            .join(", ")
        : value,
    ]);
    return [nameOf({ kind }), ...linesOf(Object.fromEntries(named) as object)];
  });
  return [["workflow", ...linesOf({ ...settings, parameter: parameters })], ...blocks].flat().join("\n");
}

const nameOf = (node?: Node): string =>
  node && "step" in node.kind ? node.kind.step.name : Object.keys(node?.kind ?? {}).join();

function settingsOf(step: Step): object {
  const { env, inputs = {}, resources, workdir, ...others } = step;
  const paths = pathsOf(step);
  const given = Object.entries(inputs).filter(([name]) => !isInherited(name));
  return {
    ...programOf(step),
    ...Object.fromEntries(Object.entries(others).filter(([name]) => !HIDDEN.has(name))),
    resources: resources && formatResources(resources),
    env,
    inputs: Object.fromEntries(given.map(([name, value]) => [paths.get(name) ?? name, constantOf(value)])),
    keep: workdir?.keep,
    checkpoint: workdir?.checkpoint ?? undefined,
    in_place: workdir?.in_place ? true : undefined,
  };
}

function formatResources({ cpus, mem, disk, gpus }: NonNullable<Step["resources"]>): string {
  const parts = [
    cpus && formatCpus(cpus),
    mem && `${formatBytes(mem)} memory`,
    disk && `${formatBytes(disk)} disk`,
    gpus && `${gpus} GPU`,
  ];
  return parts.filter(Boolean).join(", ");
}

/** Returns the value of a template like `${{ 20 }}`. Any other template stays as it is. */
function constantOf(template: string): unknown {
  try {
    return JSON.parse(/^\$\{\{ (.*) \}\}$/.exec(template)?.[1] ?? "") as unknown;
  } catch {
    return template;
  }
}

function programOf(step: Step): object {
  const { kind } = step;
  if (typeof kind !== "object") return { kind };
  if ("workflow" in kind) return { ...kind.workflow, definition: describeDefinition(kind.workflow.definition) };
  if (!("command" in kind)) return kind;
  const [{ command }, argv] = [kind, argvOf(step)];
  if ("shell" in command) return { command: command.shell };
  if ("function" in command) return { function: command.function.target };
  if ("install" in command) return { install: { ...command.install, source: undefined } };
  if ("external" in command) return command;
  return isInternalProgram(command)
    ? { function: argv.find((word) => /^[\w./-]+:[\w.]+$/.test(word)) }
    : { command: joinWords(argv.map((word) => word.replace(new RegExp(AS_PYTHON, "g"), "$1"))) };
}

function linesOf(fields: object, prefix = ""): string[] {
  return Object.entries(fields).flatMap(([key, value]: [string, unknown]) => {
    const [name, file] = [prefix + key, fileOf(value)];
    if (value === undefined) return [];
    if (file) return [`  ${name}: ${file.name} (${file.digest.slice(0, SHORT_DIGEST)})`];
    if (isObject(value)) return linesOf(value, `${name}.`);
    const text = typeof value === "string" ? value : JSON.stringify(value);
    return [`  ${name}:${text.includes("\n") ? `\n${text.trim()}`.replaceAll("\n", "\n    ") : ` ${text}`}`];
  });
}
