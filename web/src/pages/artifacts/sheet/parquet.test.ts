import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { sheetOfRows } from "./csv";
import { readParquet } from "./parquet";
import { textOf } from "./sheet";

const ALL = { search: "", first: 0 };

const sample = (name: string) => readFileSync(new URL(`samples/${name}.parquet`, import.meta.url));

async function columnsOf(file: Buffer) {
  const bytes = Uint8Array.from(file);
  const { columns } = await readParquet((from, to) => Promise.resolve(bytes.slice(from, to)), bytes.length, ALL);
  return columns.map((column) => ({ ...column, cells: column.cells.map((cell) => cell && cell.text) }));
}

test.each(["pandas", "polars", "arrow"])("decimals, durations and times of %s are exact", async (writer) => {
  const long = "12345678901234567890.123";
  expect(await columnsOf(sample(writer))).toMatchObject([
    { type: "decimal", cells: ["-12345.67", "1.10", null], range: ["-12345.67", "1.10"], missing: 1 },
    { type: "decimal", cells: [long, "-0.001", null], range: undefined },
    { type: "duration", cells: ["1 day 00:00:00", "-00:00:01.5", null], range: ["-00:00:01.5", "1 day 00:00:00"] },
    { type: "time", cells: ["01:02:00", "23:59:59.00001", null], range: ["01:02:00", "23:59:59.00001"] },
    { cells: ["-12345.67", "1.10", "null"].map((price) => `[{n: 1, wait: 2 days 00:00:00, price: ${price}}]`) },
  ]);
});

test("periods of each frequency appear as in pandas", async () => {
  const columns = await columnsOf(sample("periods"));
  expect(columns).toHaveLength(16);
  for (const { name, type, cells, range } of columns) {
    expect([type, ...cells].join()).toBe(name);
    expect(range).toEqual(cells);
  }
});

test.each([
  ["series", ["(index)", "(value)"]],
  ["levels", ["city", "(index 1)", "None", "b"]],
])("headings of %s have no internal names", async (file, names) => {
  expect((await columnsOf(sample(file))).map(({ name }) => name)).toEqual(names);
});

test("an index that is stored as a range is a column", async () => {
  expect(await columnsOf(sample("years"))).toMatchObject([{ name: "year", cells: ["2020", "2025"] }, { name: "a" }]);
});

test("a file with a damaged Arrow schema shows stored values", async () => {
  const file = sample("pandas");
  file.write("!", file.indexOf("ARROW:schema") + 20);
  expect((await columnsOf(file))[2]).toMatchObject({ type: "int64", cells: ["86400000000", "-1500000", null] });
});

test("prices keep their cents as floats and in CSV", () => {
  expect([-12345.67, 0.123456789].map(textOf)).toEqual(["-12345.67", "0.1235"]);
  expect(sheetOfRows([["price"], ["1234567.80"]], false, ALL).columns[0]?.cells).toEqual([{ text: "1234567.80" }]);
});
