// Evaluates the expressions that only select and combine values, as crates/core/src/expression/data.rs does. Most inputs are
// such expressions. The others need CEL, so a page shows them as they are written.
import { formatValue } from "../../parts/Json";
import { AS_PYTHON } from "../../parts/internals";
import { fileOf, filesIn, formatReadable, isObject } from "../../parts/values";

/** Returns the value of a variable, of which only the field `field` is needed. `undefined`: it is not known. */
export type Lookup = (name: string, field: string | undefined) => Promise<unknown>;

const STRING = String.raw`"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'`;
const TOKEN = new RegExp(String.raw`${STRING}|-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?|\w+|\S`, "g");
const IN_PYTHON = new Map<unknown, string>([
  [true, "True"],
  [false, "False"],
  [null, "None"],
]);
const NAME = /^[A-Za-z_]\w*$/;

/** Splits a template into texts and expressions. */
export function partsOf(template: string): (string | { expression: string })[] {
  const parts: ReturnType<typeof partsOf> = [];
  const open = /\$?\$\{\{/g;
  let at = 0;
  for (let found; (found = open.exec(template)); at = open.lastIndex) {
    parts.push(template.slice(at, found.index));
    if (found[0] === "$${{") {
      parts.push("${{");
      continue;
    }
    const rest = template.slice(open.lastIndex);
    let depth = 0;
    const end = [...rest.matchAll(TOKEN)].find(([token]) => (depth += token === "{" ? 1 : token === "}" ? -1 : 0) < 0);
    parts.push({ expression: rest.slice(0, end?.index).trim() });
    open.lastIndex += (end?.index ?? rest.length) + 2;
  }
  return [...parts, template.slice(at)].filter((part) => part !== "");
}

/** Returns the value of a template. `undefined`: it calculates, or one of its variables is not known. */
export async function valueOf(template: string, lookup: Lookup): Promise<unknown> {
  const parts = partsOf(template);
  const values = await Promise.all(
    parts.map((part) => (typeof part === "string" ? Promise.resolve(part) : evaluate(part.expression, lookup))),
  );
  if (values.length === 1) return values[0];
  if (values.includes(undefined)) return undefined;
  return values.map((value) => (filesIn(value).length > 0 ? formatReadable(value) : formatValue(value))).join("");
}

/** Returns the names that the expressions of a template read, with their first field: `load.rows`. */
export function namesIn(template: string): string[] {
  const code = partsOf(template).flatMap((part) => (typeof part === "string" ? [] : [part.expression]));
  const bare = code.join(" ; ").replace(new RegExp(STRING, "g"), '""');
  return bare.match(/(?<![\w.])[A-Za-z_]\w*(\.[A-Za-z_]\w*\b(?!\())?/g) ?? [];
}

/** Returns the value of an expression. `undefined`: it calculates, or one of its variables is not known. */
export async function evaluate(expression: string, lookup: Lookup): Promise<unknown> {
  const [whole, spelled] = AS_PYTHON.exec(expression) ?? [];
  if (spelled && whole === expression) {
    const value = await evaluate(spelled, lookup);
    return IN_PYTHON.get(value) ?? value;
  }
  const tokens: string[] = expression.match(TOKEN) ?? [];
  const take = (token: string) => tokens[0] === token && Boolean(tokens.shift());
  let isKnown = true;
  const known = (value: unknown) => {
    if (value === undefined) [isKnown, tokens.length] = [false, 0];
    return value;
  };
  const expect = (token: string) => known(take(token) || undefined);
  const items = async <Item>(end: string, item: () => Promise<Item>) => {
    const found: Item[] = [];
    while (isKnown && !take(end)) {
      found.push(await item());
      if (tokens[0] !== end) expect(",");
    }
    return found;
  };
  const entry = async (): Promise<[string, unknown]> => {
    const key = await value();
    known(typeof key === "string" || undefined);
    expect(":");
    return [String(key), await value()];
  };
  const first = async (): Promise<unknown> => {
    if (take("[")) return items("]", value);
    if (take("{")) return Object.fromEntries(await items("}", entry));
    if (tokens[0] === "steps" && tokens[1] === ".") tokens.splice(0, 2);
    const token = tokens.shift() ?? "";
    if (!NAME.test(token) || ["true", "false", "null"].includes(token)) return literal(token);
    return lookup(token, tokens[0] === "." ? tokens[1] : undefined);
  };
  const value = async (): Promise<unknown> => {
    let found = known(await first());
    for (;;) {
      if (take(".")) found = known(partOf(found, tokens.shift()));
      else if (take("[")) {
        found = known(partOf(found, await value()));
        expect("]");
      } else return found;
    }
  };
  const result = await value();
  return isKnown && tokens.length === 0 ? result : undefined;
}

function literal(token: string): unknown {
  if (/^'[^\\]*'$/.test(token)) return token.slice(1, -1);
  // JavaScript would change a long integer.
  if (/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token))) return undefined;
  try {
    return JSON.parse(token) as unknown;
  } catch {
    return undefined;
  }
}

/** A part of a long value is in its outline, or is a reference with a pointer: crates/core/src/expression/long.rs. */
function partOf(value: unknown, key: unknown): unknown {
  if (typeof key !== "string" && typeof key !== "number") return undefined;
  const file = fileOf(value);
  if (file) {
    if (!/^[^/]*\.(value\.json|value|array\.npy|table\.parquet)(\/|$)/.test(file.name)) return undefined;
    const { values = {}, outlines = {}, others } = file.outline ?? {};
    if (Object.hasOwn(values, key)) return values[key];
    const name = `${file.name}/${String(key).replaceAll("~", "~0").replaceAll("/", "~1")}`;
    return { $artifact: { ...file, name, outline: Object.hasOwn(outlines, key) ? outlines[key] : others } };
  }
  if (Array.isArray(value)) return typeof key === "number" ? value[key] : undefined;
  return isObject(value) && Object.hasOwn(value, key) ? value[key] : undefined;
}
