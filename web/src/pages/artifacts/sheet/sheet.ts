import { formatDigits, formatPlural } from "../../../parts/amounts";

/** The columns that are read and shown at a time. */
export const COLUMNS = 20;
/** The rows that are read from a binary file. */
export const ROWS = 100;
/** Longer cells are cut. */
const MAX_CHARS = 1000;
const EXACT_CHARS = 8;
const MAX_ITEMS = 20;

/** Selects the columns of a sheet: those with `search` in their name, from the match number `first` on. */
export interface Wanted {
  search: string;
  first: number;
}

/** `full` has all digits of a rounded number. `null`: the value is missing. */
export type Cell = { text: string; full?: string } | null;

export interface Summary {
  /** The least and the greatest value of numbers and times. */
  range?: [string, string];
  missing?: number;
}

export interface SheetColumn extends Summary {
  name: string;
  type: string;
  isNumeric: boolean;
  cells: Cell[];
  /** Why the cells cannot be read. */
  problem?: string;
}

/** The first rows of some columns of a table. */
export interface Sheet {
  /** `undefined`: the file does not state it. */
  rowCount?: number;
  columnCount: number;
  /** The number of columns that match the search. */
  matchCount: number;
  /** The number of rows that the summaries describe. */
  summarized: number;
  /** The shape of an array. */
  shape?: number[];
  columns: SheetColumn[];
}

/** A value that a float or a `Date` cannot hold, such as a decimal or a duration. */
export class Exact {
  constructor(
    private readonly order: bigint,
    private readonly text: string,
  ) {}

  valueOf(): bigint {
    return this.order;
  }

  toString(): string {
    return this.text;
  }
}

/** Returns whether a number is shown without rounding: it is short, or it looks like a price. */
export const keepsDigits = (text: string): boolean => text.length <= EXACT_CHARS || /^-?\d{1,12}\.\d\d?$/.test(text);

type Selection = Pick<Sheet, "columnCount" | "matchCount"> & { indexes: number[] };

/** Returns the positions of the wanted columns. */
export function select(count: number, nameOf: (index: number) => string, { search, first }: Wanted): Selection {
  const text = search.trim().toLowerCase();
  const indexes: number[] = [];
  let matchCount = 0;
  for (let index = 0; index < count; index++) {
    if (text && !nameOf(index).toLowerCase().includes(text)) continue;
    if (matchCount++ >= first && indexes.length < COLUMNS) indexes.push(index);
  }
  return { indexes, matchCount, columnCount: count };
}

export function cellOf(value: unknown): Cell {
  if (value === null || value === undefined) return null;
  const text = textOf(value);
  if (typeof value === "number" && text !== String(value)) return { text, full: String(value) };
  return { text: text.length > MAX_CHARS ? `${text.slice(0, MAX_CHARS)}…` : text };
}

export function textOf(value: unknown): string {
  if (typeof value === "number") return keepsDigits(String(value)) ? String(value) : formatDigits(value);
  if (typeof value === "string" || typeof value === "bigint" || typeof value === "boolean") return String(value);
  if (typeof value !== "object" || value === null) return "null";
  if (value instanceof Exact) return value.toString();
  if (value instanceof Uint8Array) return formatPlural(value.length, "byte");
  if (value instanceof Date) {
    const text = Number.isNaN(value.getTime()) ? "out of range" : value.toISOString();
    return text.replace(/(T00:00:00)?\.000Z$|Z$/, "").replace("T", " ");
  }
  const inner = (item: unknown) => (typeof item === "string" ? JSON.stringify(item) : textOf(item));
  if (!Array.isArray(value)) {
    const fields = Object.entries(value).map(([name, item]) => `${name}: ${inner(item)}`);
    return `{${fields.join(", ")}}`;
  }
  const more = value.length > MAX_ITEMS ? `, … ${value.length - MAX_ITEMS} more` : "";
  return `[${value.slice(0, MAX_ITEMS).map(inner).join(", ")}${more}]`;
}

/** Returns the least and the greatest of the numbers and times among some values. */
export function rangeOf(values: unknown[]): Summary["range"] {
  const ordered = values.filter(
    (value): value is number | bigint | Date | Exact =>
      typeof value === "bigint" ||
      value instanceof Date ||
      value instanceof Exact ||
      (typeof value === "number" && !Number.isNaN(value)),
  );
  if (ordered.length === 0) return undefined;
  return [textOf(ordered.reduce((a, b) => (b < a ? b : a))), textOf(ordered.reduce((a, b) => (b > a ? b : a)))];
}
