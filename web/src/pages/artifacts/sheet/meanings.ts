// Parquet has no types for durations and periods. pandas, Polars and PyArrow name them in an Arrow schema in the footer.
import { type Field, Type, tableFromIPC } from "@uwdata/flechette";
import type { FileMetaData, SchemaElement, SchemaTree } from "hyparquet";
import { type Format, formatClock, formatDecimal, formatOfPeriod } from "./formats";
import { Exact } from "./sheet";

/** The type that the stored integers of a field represent. */
export interface Meaning {
  type: string;
  format: Format;
}

export type Meanings = Map<SchemaElement, Meaning | undefined>;

const TIME_DIGITS: Record<string, number> = { TIME_MILLIS: 3, TIME_MICROS: 6, TIME_NANOS: 9 };
const MAX_SCALE = 1000;
/** A float keeps all digits of a smaller integer. */
const EXACT_FLOAT = 1e15;

/** Returns the columns of the Arrow schema, or an empty list if it is missing or damaged. */
export function arrowFieldsOf(file: FileMetaData): Field[] {
  const note = file.key_value_metadata?.find(({ key }) => key === "ARROW:schema")?.value;
  try {
    return note ? tableFromIPC(Uint8Array.from(atob(note), (char) => char.charCodeAt(0))).schema.fields : [];
  } catch {
    return [];
  }
}

/** Returns the meaning of each field of a column. The two schemas nest differently, but have the same leaves. */
export function meaningsOf(column: SchemaTree, fields: Field[]): Meanings {
  const leaves = leavesOf(column);
  const arrow = fields.filter(({ name }) => name === column.element.name).flatMap(arrowLeavesOf);
  return new Map(
    leaves.map((leaf, i) => [leaf, meaningOf(leaf, arrow.length === leaves.length ? arrow[i] : undefined)]),
  );
}

const leavesOf = ({ element, children }: SchemaTree): SchemaElement[] =>
  children.length > 0 ? children.flatMap(leavesOf) : [element];

function arrowLeavesOf(field: Field): Field[] {
  if (field.type.typeId === Type.Dictionary) return arrowLeavesOf({ ...field, type: field.type.dictionary });
  return "children" in field.type ? field.type.children.flatMap(arrowLeavesOf) : [field];
}

function meaningOf(element: SchemaElement, field: Field | undefined): Meaning | undefined {
  const { type, logical_type: logical, converted_type: converted, scale = 0 } = element;
  if (converted === "DECIMAL" && scale <= MAX_SCALE)
    return { type: "decimal", format: (value) => formatDecimal(value, scale) };
  const digits = TIME_DIGITS[logical?.type === "TIME" ? `TIME_${logical.unit}` : (converted ?? "")];
  if (digits) return { type: "time", format: (value) => formatClock(value, digits) };
  if (type !== "INT64" || !field) return undefined;
  if (field.type.typeId === Type.Duration) {
    // The units 0 to 3 are seconds to nanoseconds.
    const { unit } = field.type;
    return { type: "duration", format: (value) => formatClock(value, 3 * unit) };
  }
  if (field.metadata?.get("ARROW:extension:name") !== "pandas.period") return undefined;
  const frequency = /"freq":\s*"(.*?)"/.exec(field.metadata.get("ARROW:extension:metadata") ?? "")?.[1] ?? "";
  return { type: `period[${frequency}]`, format: formatOfPeriod(frequency) ?? ((value) => `period ${value}`) };
}

/** Converts a stored integer. Bytes are a signed integer with the highest byte first. */
export function exactOf(stored: number | bigint | Uint8Array, { format }: Meaning): Exact {
  const value =
    stored instanceof Uint8Array
      ? BigInt.asIntN(
          8 * stored.length,
          stored.reduce((sum, byte) => sum * 256n + BigInt(byte), 0n),
        )
      : BigInt(stored);
  return new Exact(value, format(value));
}

/** Converts an end of a range in the footer. `undefined`: it is missing, or hyparquet has rounded it to a float. */
export function exactEndOf(end: unknown, { scale = 0 }: SchemaElement, meaning: Meaning): Exact | undefined {
  if (typeof end === "bigint") return exactOf(end, meaning);
  const stored = typeof end === "number" ? Math.round(end * 10 ** scale) : NaN;
  return Math.abs(stored) < EXACT_FLOAT ? exactOf(stored, meaning) : undefined;
}
