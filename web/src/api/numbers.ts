// JavaScript rounds integers above 2^53, and writes 1.0 as 1. A step can tell the difference.
import type { Middleware } from "openapi-fetch";

declare global {
  interface JSON {
    /** Returns an object that `stringify` writes as this text. */
    rawJSON(text: string): unknown;
  }
}

/** A string or a number of JSON. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Gives the integers that a number cannot hold the form that Python's larger ones have. */
export const withLongIntegers = (json: string): string =>
  json.replace(TOKEN, (it) =>
    /^-?\d{16,}$/.test(it) && !Number.isSafeInteger(Number(it)) ? `{"$python":{"type":"int","value":"${it}"}}` : it,
  );

export const longIntegers: Middleware = {
  onResponse: async ({ response, options }) => {
    if (options.parseAs !== "json" || !response.ok) return undefined;
    const text = await response.clone().text();
    return /[[:,]-?\d{16}/.test(text) ? new Response(withLongIntegers(text), response) : undefined;
  },
};

/** Reads JSON so that `JSON.stringify` writes each number as it was. */
export function parseAsWritten(json: string): unknown {
  const keep = (_: string, value: unknown, context?: { source?: string }) =>
    typeof value === "number" && context?.source && context.source !== String(value)
      ? JSON.rawJSON(context.source)
      : value;
  return JSON.parse(json, keep);
}

/** Indents valid JSON. Its numbers and the order of its keys stay as they are. */
export function indented(json: string): string {
  let depth = 0;
  const line = () => `\n${"  ".repeat(depth)}`;
  return json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|[[{]\s*[\]}]|[[\]{},:]|\s+/g, (it) => {
    if (it.startsWith('"')) return it;
    depth += Number(it === "[" || it === "{") - Number(it === "]" || it === "}");
    if (it === "]" || it === "}") return line() + it;
    return it === ":" ? ": " : ["[", "{", ","].includes(it) ? it + line() : it.replace(/\s/g, "");
  });
}
