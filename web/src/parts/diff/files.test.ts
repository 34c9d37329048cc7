import { expect, test } from "vitest";
import { compareFiles } from "./files";

const bytesOf = (content: string | number[]) =>
  typeof content === "string" ? new TextEncoder().encode(content) : new Uint8Array(content);
const compare = (name: string, before: string | number[], after: string | number[]) =>
  compareFiles(new Map([[name, bytesOf(before)]]), new Map([[name, bytesOf(after)]]));
const notebook = (source: string, text: string) =>
  JSON.stringify({ nbformat: 4, cells: [{ cell_type: "code", source, outputs: [{ text }] }] });

test("bytes that are not UTF-8 differ as a binary file", () => {
  expect(compare("a.txt", [0xe4], [0xe4])).toEqual([]);
  expect(compare("a.txt", [0xe4], [0xf6])[0]?.note).toContain("binary file differs");
});

test("a large text differs without its lines", () => {
  const large = "x".repeat(2 ** 20);
  expect(compare("a.csv", `${large}1`, `${large}2`)[0]?.note).toContain("too large");
});

test("notebooks differ by their cells, or else by a note", () => {
  expect(compare("a.ipynb", notebook("f(1)", "1"), notebook("f(2)", "2"))).toEqual([
    { name: "a.ipynb", before: "# %% code\nf(1)", after: "# %% code\nf(2)" },
  ]);
  expect(compare("a.ipynb", notebook("f()", "1"), notebook("f()", "2"))[0]?.note).toContain("Only the outputs");
  expect(compare("a.ipynb", notebook("f()", "1"), "{")[0]?.after).toBe("{");
});
