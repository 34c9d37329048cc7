import { readFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { parseText } from "./content";

interface Example {
  name: string;
  header: string;
  rows: string[];
  preview: string[][];
}

const read = (path: string) => readFileSync(new URL(path, import.meta.url));
const show = (name: string, bytes: Buffer, isCut = false) => parseText(name, { bytes: Uint8Array.from(bytes), isCut });

// The tests of `batches` divide the same files.
const EXAMPLES = JSON.parse(read("../../../../sdk/python/tests/csv_files.json").toString()) as Example[];
const TEXT = "name,age\nZoë,7\n";
const ROWS = TEXT.split("\n", 2).map((line) => line.split(","));

test.each(EXAMPLES)("$name is a table", async ({ name, header, rows, preview }) => {
  const content = await show(name, Buffer.from(header + rows.join("")));
  expect(content.kind === "table" && content.rows.slice(0, 2)).toEqual(preview);
});

test.each([
  ["utf8.csv", Buffer.from(`\ufeff${TEXT}`)],
  ["utf16.csv", Buffer.from(`\ufeff${TEXT}`, "utf16le")],
  ["windows.csv", Buffer.from(TEXT, "latin1")],
  ["a.csv.gz", gzipSync(TEXT)],
  ["a.csv.zst", read("sheet/samples/ages.csv.zst")],
  ["a.csv.zip", read("sheet/samples/ages.csv.zip")],
])("%s has the rows of the plain file", async (name, bytes) => {
  expect(await show(name, bytes)).toMatchObject({ rows: ROWS, isCut: false });
});

test("titles and comments stay visible", async () => {
  expect(await show("a.csv", Buffer.from(`Ages,\n,\n# a\n${TEXT}`))).toMatchObject({
    notes: ["Ages", "# a"],
    rows: ROWS,
  });
});

test("a long or cut compressed file shows whole rows", async () => {
  const bytes = gzipSync(TEXT + `${"x".repeat(999)},123\n`.repeat(3000));
  for (const part of [bytes, bytes.subarray(0, bytes.length >> 2)]) {
    const content = await show("a.csv.gz", part);
    expect(content.kind === "table" && [content.isCut, content.rows.at(-1)?.[1]]).toEqual([true, "123"]);
  }
});

test("binary data is no table, whatever its name is", async () => {
  for (const name of ["a.csv", "a.csv.gz", "a.csv.bz2", "a.bin"])
    expect((await show(name, Buffer.from([0x1f, 0x8b, 0, 0xff]))).kind).toBe("unknown");
});
