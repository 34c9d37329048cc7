import type { TopLevelSpec } from "vega-lite";
import { isObject } from "../values";

type Json = Record<string, unknown>;

/** Parses a chart, and makes it as wide as the page unless it has a width of its own. */
export function readSpec(text: string, width: number): TopLevelSpec {
  const spec: unknown = JSON.parse(text);
  if (!isObject(spec)) throw new Error("a chart is a JSON object");
  if (hasForeignData(spec))
    throw new Error("a chart shows only data inside it; write a list of objects to data.values");
  const isSingle = ("mark" in spec || "layer" in spec) && !hasFacets(spec);
  const fit = isSingle && !("width" in spec) ? { width, autosize: { type: "fit", contains: "padding" } } : {};
  return { ...fit, ...spec } as TopLevelSpec;
}

function hasFacets({ encoding }: Json): boolean {
  return isObject(encoding) && ["row", "column", "facet"].some((channel) => channel in encoding);
}

/** Returns whether a part of the chart reads its data from an address, or from a text, which would need `eval`. */
function hasForeignData(value: unknown): boolean {
  if (Array.isArray(value)) return value.some(hasForeignData);
  if (!isObject(value)) return false;
  const { data, values: _values, ...others } = value;
  const isForeign = isObject(data) && ("url" in data || typeof data.values === "string");
  return isForeign || Object.values(others).some(hasForeignData);
}
