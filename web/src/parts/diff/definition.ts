// Writes a definition for people: a block for each node, and a line for each setting.
import type { Definition, Node, Step } from "../../api/schema";
import { formatBytes, formatCpus } from "../amounts";
import { AS_PYTHON, isInherited, isInternalProgram, isInternalVariable, workdirOf } from "../internals";
import { joinWords } from "../shell";
import { fileOf, isObject } from "../values";

/** The fields whose numbers are positions of nodes. A new step shifts them, so the text has names instead. */
const CHILDREN = ["sequence", "branches", "children", "body", "then", "otherwise"];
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
  const { kind, env = {}, inputs = {}, resources, ...others } = step;
  const { paths, keep, checkpoint, isInPlace } = workdirOf(step);
  const given = Object.entries(inputs).filter(([name]) => !isInherited(name));
  return {
    ...programOf(kind),
    ...others,
    resources: resources && formatResources(resources),
    name: undefined,
    flavour: undefined,
    env: Object.fromEntries(Object.entries(env).filter(([name]) => !isInternalVariable(name))),
    inputs: Object.fromEntries(given.map(([name, value]) => [paths.get(name) ?? name, constantOf(value)])),
    keep: keep.length > 0 ? keep : undefined,
    checkpoint,
    in_place: isInPlace || undefined,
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

function programOf(kind: Step["kind"]): object {
  if (typeof kind !== "object") return { kind };
  if ("workflow" in kind) return { ...kind.workflow, definition: describeDefinition(kind.workflow.definition) };
  if (!("command" in kind)) return kind;
  if ("shell" in kind.command) return isInternalProgram(kind.command.shell) ? {} : { command: kind.command.shell };
  const { argv } = kind.command;
  return isInternalProgram(argv.join(" "))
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
