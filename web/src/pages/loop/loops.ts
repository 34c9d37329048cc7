import type { Definition, FailureGroup, Node, NodeKindForEach } from "../../api/schema";
import { quote, whereItems } from "../../parts/cel";
import { stepNode } from "../step/place";

export type Items = FailureGroup["items"];

const PLACEHOLDERS = /<n>|<id>|<path>|…/;

/** Returns the loops around a step, from the outermost one. */
export function loopsAround({ nodes }: Definition, step: string): Node[] {
  const loops: Node[] = [];
  for (let node = stepNode(nodes, step); node; node = nodes[node.parent ?? -1]) {
    if ("for_each" in node.kind || "repeat" in node.kind) loops.unshift(node);
  }
  return loops;
}

/** Returns the `for_each` loops around a step, from the outermost one. */
export function forEachAround(definition: Definition, step: string): NodeKindForEach[] {
  return loopsAround(definition, step).flatMap(({ kind }) => ("for_each" in kind ? [kind.for_each] : []));
}

/** Returns the variables of an iteration, if the workflow file contains all their values. */
export function itemsAt({ over, zip }: NodeKindForEach, index: number): Items | undefined {
  if (over.length === 0) return undefined;
  const items: [string, unknown][] = [];
  let rest = index;
  for (const [name, values] of over.toReversed()) {
    if (!("literal" in values)) return undefined;
    items.push([name, values.literal[rest % values.literal.length]]);
    if (!zip) rest = Math.floor(rest / values.literal.length);
  }
  // The server has the same order.
  return Object.fromEntries(items.sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** Returns a condition for the iterations of a group. */
export function whereFailed({ common = {}, cause }: FailureGroup): string {
  const [text = ""] = cause
    .split(PLACEHOLDERS)
    .map((part) => part.trim())
    .sort((a, b) => b.length - a.length);
  return [whereItems(common), text && `error.contains(${quote(text)})`].filter(Boolean).join(" && ");
}
