import { expect, test } from "vitest";
import { parseTable } from "./parseTable";

test("cells can have quotes, separators and line breaks", () => {
  expect(parseTable('user,text\n1,"a, ""b""\nc"\r\n2,\n')).toEqual([
    ["user", "text"],
    ["1", 'a, "b"\nc'],
    ["2", ""],
  ]);
});

test("tabs separate cells if the first line has one", () => {
  expect(parseTable("a\tb\n1,5\t2")).toEqual([
    ["a", "b"],
    ["1,5", "2"],
  ]);
});

test("other texts are no tables", () => {
  expect(parseTable("Dear all,\nthis is a letter.\n")).toBeUndefined();
  expect(parseTable("one line, no table")).toBeUndefined();
  expect(parseTable('a,b\n1,"open')).toBeUndefined();
  expect(parseTable("")).toBeUndefined();
});

test("the last cell can be empty, and an incomplete row is left out", () => {
  expect(parseTable("a,b\n1,")?.[1]).toEqual(["1", ""]);
  expect(parseTable("a,b\n1,2\n3,4", { isCut: true })).toHaveLength(2);
  expect(parseTable('a,b\n1,2\n3,"two\nli', { isCut: true })).toHaveLength(2);
});

test("a file with the name of a table can have one column or semicolons", () => {
  expect(parseTable("a\n1\n", { isNamed: true })).toEqual([["a"], ["1"]]);
  expect(parseTable("a;b\n1,5;2\n\n", { isNamed: true })?.slice(1)).toEqual([["1,5", "2"]]);
});
