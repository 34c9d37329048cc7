// Parameters and outputs are JSON. sdk/python/src/meson/_values/encoding.py describes their keys that begin with `$`.
import { formatDigits } from "./amounts";

/** A person has probably written a number of up to this length, so it is not rounded. */
const WRITTEN_CHARS = 10;
/** Objects with more fields or levels are data, and not a list of figures. */
const MAX_FIELDS = 50;
const MAX_LEVELS = 3;

/** A file or folder in a value. The name of a part of a long value has a pointer: `result.value.json/rows/7`. */
export interface StoredFile {
  name: string;
  digest: string;
  bytes: number;
  directory?: boolean;
  /** The short fields of a value that is too long for an output. */
  outline?: { values?: Record<string, unknown>; outlines?: Record<string, unknown>; others?: unknown; length?: number };
}

/** The result of `JSON.rawJSON` has no prototype, and stands for a number. */
export const isObject = (value: unknown): value is Record<string, unknown> =>
  typeof value === "object" && value !== null && !Array.isArray(value) && Object.getPrototypeOf(value) !== null;

export function isSameBytes(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  for (let i = 0; i < a.length; i++) if (a[i] !== b[i]) return false;
  return true;
}

/** Returns the file that a value refers to. `undefined`: it is another value. */
export function fileOf(value: unknown): StoredFile | undefined {
  const file = isObject(value) ? value.$artifact : undefined;
  const isFile =
    isObject(file) &&
    typeof file.name === "string" &&
    typeof file.digest === "string" &&
    typeof file.bytes === "number";
  return isFile ? (file as unknown as StoredFile) : undefined;
}

/** Returns the files at all levels of a value. */
export function filesIn(value: unknown): StoredFile[] {
  const file = fileOf(value);
  if (file) return [file];
  return typeof value === "object" && value !== null ? Object.values(value).flatMap(filesIn) : [];
}

/** Returns the result of a step. All that a Python function returns is in its only output, `result`. */
export const resultOf = (outputs: Record<string, unknown>): unknown =>
  Object.keys(outputs).join() === "result" ? outputs.result : outputs;

export const storedUrl = (digest: string): string => `/v1/files/${encodeURIComponent(digest)}`;

/** Returns the name without the pointer to a part. */
export const wholeName = (name: string): string => name.split("/", 1)[0]!;

export const downloadName = ({ name, directory }: Pick<StoredFile, "name" | "directory">): string =>
  wholeName(name) + (directory ? ".tar" : "");

/** Returns a number, also one that JSON does not have. `undefined`: it is another value. */
export function numberOf(value: unknown): number | undefined {
  if (typeof value === "number") return value;
  const name = isObject(value) ? value.$float : undefined;
  return name === "nan" ? NaN : name === "inf" ? Infinity : name === "-inf" ? -Infinity : undefined;
}

/** Returns the digits of an integer that a number cannot hold. `undefined`: it is another value. */
export function digitsOf(value: unknown): string | undefined {
  const tag = isObject(value) && isObject(value.$python) ? value.$python : undefined;
  return tag?.type === "int" && /^-?\d+$/.test(String(tag.value)) ? String(tag.value) : undefined;
}

/** Writes JSON with all digits of its integers. */
export const toJson = (value: unknown, indent?: number): string =>
  JSON.stringify(value, (_, it: unknown) => (digitsOf(it) ? JSON.rawJSON(digitsOf(it)!) : it), indent);

/** Replaces dates, tuples and enums of Python by their JSON, as a user would type them. */
export function withoutTags(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withoutTags);
  if (!isObject(value) || digitsOf(value)) return value;
  if ("$value" in value && "$types" in value) return withoutTags(value.$value);
  if (isObject(value.$python) && "value" in value.$python) return withoutTags(value.$python.value);
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, withoutTags(field)]));
}

/** Formats a value for reading: numbers have sensible digits, and files have their names. */
export function formatReadable(value: unknown): string {
  return typeof value === "string" ? value : readable(value);
}

function readable(value: unknown): string {
  const number = numberOf(value);
  if (number !== undefined) return String(number).length <= WRITTEN_CHARS ? String(number) : formatDigits(number);
  if (Array.isArray(value)) return `[${value.map(readable).join(", ")}]`;
  if (!isObject(value)) return JSON.stringify(value) ?? "";
  const file = fileOf(value);
  if (file) return file.name;
  const tag = isObject(value.$python) ? value.$python : undefined;
  if (tag && "value" in tag) return formatReadable(tag.value);
  const fields = Object.entries(value).filter(([name]) => !tag || name !== "$python");
  if (tag && fields.length === 0) return `<${formatReadable(tag.class ?? tag.type)}>`;
  return `{${fields.map(([name, field]) => `${JSON.stringify(name)}: ${readable(field)}`).join(", ")}}`;
}

/** Replaces small objects by their fields, with names like `result.mae`. A long value is followed by its short fields. */
export function flatten(
  values: Record<string, unknown>,
  maxFields = MAX_FIELDS,
  levels = MAX_LEVELS,
): [string, unknown][] {
  return Object.entries(values).flatMap(([name, value]): [string, unknown][] => {
    const file = fileOf(value);
    const inner = file ? file.outline?.length === undefined && file.outline?.values : value;
    const fields = isObject(inner) && numberOf(inner) === undefined ? Object.entries(inner) : [];
    const own = fields.filter(([key]) => key !== "$python");
    if (levels === 0 || own.length === 0 || own.length > maxFields) return [[name, value]];
    const parts = flatten(
      Object.fromEntries(own.map(([key, field]) => [`${name}.${key}`, field])),
      maxFields,
      levels - 1,
    );
    return file ? [[name, value], ...parts] : parts;
  });
}
