import { parseAsWritten } from "../../api/numbers";
import type { Param } from "../../api/schema";
import { isObject } from "../values";

type Parsed = { value: unknown } | { mistake: string };

/** Returns what to send for a field that a user has changed. A coordinator converts the text, as for the terminal. */
export function parseParam({ type, default: preset, optional, declared }: Param, text: string): Parsed {
  const trimmed = text.trim();
  if (optional && trimmed === "") return { value: null };
  const mayBeEmpty = preset !== undefined && (type === "string" || type === "list");
  if (trimmed === "" && !mayBeEmpty) return { mistake: "Enter a value." };
  if (declared || (optional ?? type) !== "any") {
    if (type === "int" && !/^-?\d+$/.test(trimmed)) return { mistake: "Enter a whole number." };
    if (type === "float" && !Number.isFinite(Number(trimmed))) return { mistake: "Enter a number." };
    return { value: text };
  }
  // Without a type, only the text itself can say what it is.
  try {
    return { value: parseAsWritten(trimmed) };
  } catch {
    return { value: text };
  }
}

/** Returns the texts that a parameter allows, each with its value. `undefined`: it has no such list. */
export function choicesOf({ type, optional, declared }: Param): [string, unknown][] | undefined {
  const form: unknown = declared?.form;
  const options = isObject(form) && Array.isArray(form.one_of) ? form.one_of.filter((it) => it !== "null") : [form];
  const [only] = options as unknown[];
  if (options.length === 1 && isObject(only) && Array.isArray(only.choice)) {
    // A member of an enum is there with its value and with its name.
    const all = (only.choice as [string, unknown][]).map((it) => [JSON.stringify(it[1]), it] as const);
    return all.filter(([key], i) => all.findIndex((it) => it[0] === key) === i).map((it) => it[1]);
  }
  return (optional ?? type) === "bool" ? [true, false].map((it) => [String(it), it]) : undefined;
}
