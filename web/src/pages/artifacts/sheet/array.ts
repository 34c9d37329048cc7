// The format: https://numpy.org/doc/stable/reference/generated/numpy.lib.format.html
import { parseFloat16 } from "hyparquet/src/convert.js";
import type { Read } from "../source";
import { ROWS, type Sheet, type Wanted, cellOf, rangeOf, select } from "./sheet";

const HEADER_BYTES = 16 * 1024;
/** An array with long rows shows fewer of them. */
const MAX_BYTES = 4 * 1024 * 1024;

type Get = (view: DataView, at: number) => number | bigint | boolean | undefined;

const TYPES: Record<string, [name: string, get: Get]> = {
  b1: ["bool", (view, at) => view.getUint8(at) !== 0],
  i1: ["int8", (view, at) => view.getInt8(at)],
  i2: ["int16", (view, at) => view.getInt16(at, true)],
  i4: ["int32", (view, at) => view.getInt32(at, true)],
  i8: ["int64", (view, at) => view.getBigInt64(at, true)],
  u1: ["uint8", (view, at) => view.getUint8(at)],
  u2: ["uint16", (view, at) => view.getUint16(at, true)],
  u4: ["uint32", (view, at) => view.getUint32(at, true)],
  u8: ["uint64", (view, at) => view.getBigUint64(at, true)],
  f2: ["float16", (view, at) => parseFloat16(Uint8Array.of(view.getUint8(at), view.getUint8(at + 1)))],
  f4: ["float32", (view, at) => view.getFloat32(at, true)],
  f8: ["float64", (view, at) => view.getFloat64(at, true)],
};

/** Reads the first rows of an array of NumPy. All axes after the first one become columns. */
export async function readArray(read: Read, wanted: Wanted): Promise<Sheet> {
  const head = await read(0, HEADER_BYTES);
  const view = new DataView(head.buffer);
  const [from, length] = head[6] === 1 ? [10, view.getUint16(8, true)] : [12, view.getUint32(8, true)];
  const header = new TextDecoder().decode(head.subarray(from, from + length));
  const code = /'descr': '[<|](\w\d)'/.exec(header)?.[1] ?? "";
  const shape = /'shape': \(([\d, ]*)\)/.exec(header)?.[1]?.split(",").filter(Boolean).map(Number);
  if (!TYPES[code] || !shape) throw new Error("only arrays of numbers and booleans have a preview");
  const [[type, get], size] = [TYPES[code], Number(code[1])];
  const isFortran = header.includes("'fortran_order': True");
  const [rowCount = 1, ...axes] = shape;
  const width = axes.reduce((product, axis) => product * axis, 1);
  const nameOf = (index: number) => (axes.length > 0 ? positionOf(index, axes, isFortran).join(", ") : "value");
  const { indexes, ...counts } = select(width, nameOf, wanted);

  const rows = Math.min(rowCount, ROWS, isFortran ? ROWS : Math.ceil(MAX_BYTES / (width * size)));
  const items = async (first: number, count: number) =>
    new DataView((await read(from + length + first * size, from + length + (first + count) * size)).buffer);
  const [least = 0, greatest = 0] = [indexes[0], indexes.at(-1)];
  const block = isFortran ? undefined : await items(least, (rows - 1) * width + greatest - least + 1);
  const columns = indexes.map(async (index) => {
    const data = block ?? (await items(index * rowCount, rows));
    const values = Array.from({ length: rows }, (_, row) =>
      get(data, (block ? row * width + index - least : row) * size),
    );
    return { name: nameOf(index), type, isNumeric: type !== "bool", range: rangeOf(values), cells: values.map(cellOf) };
  });
  return { ...counts, rowCount, shape, summarized: rows, columns: await Promise.all(columns) };
}

/** Returns the index of a column on each axis. In the order of Fortran, the first axis changes fastest. */
function positionOf(index: number, axes: number[], isFortran: boolean): number[] {
  return axes.map((axis, i) => {
    const faster = isFortran ? axes.slice(0, i) : axes.slice(i + 1);
    return Math.floor(index / faster.reduce((product, other) => product * other, 1)) % axis;
  });
}
