import type { Param } from "../../api/schema";

type Parsed = { value: unknown } | { mistake: string };

/** Reads the value of a parameter as a user typed it. `undefined` leaves the choice to the workflow. */
export function parseParam({ type, default: preset, optional, declared }: Param, text: string): Parsed {
  const trimmed = text.trim();
  if (optional && trimmed === "") return { value: undefined };
  if (optional === "string") return { value: text };
  if (type === "string" && (text !== "" || preset !== undefined)) return { value: text };
  if (trimmed === "") return preset === undefined ? { mistake: "Enter a value." } : { value: undefined };
  // A coordinator converts it, as for the terminal.
  if (declared) return { value: text };
  if (type === "bool") return { value: trimmed === "true" };
  if (type === "int" && !/^[+-]?\d+$/.test(trimmed)) return { mistake: "Enter a whole number." };
  if (type === "int" || type === "float") {
    const number = Number(trimmed);
    return Number.isFinite(number) ? { value: number } : { mistake: "Enter a number." };
  }
  try {
    const value: unknown = JSON.parse(trimmed);
    if (type === "list" && !Array.isArray(value)) return { mistake: 'Enter a list, like [1, 2] or ["a", "b"].' };
    return { value };
  } catch {
    return type === "any" ? { value: text } : { mistake: 'Enter a list, like [1, 2] or ["a", "b"].' };
  }
}
