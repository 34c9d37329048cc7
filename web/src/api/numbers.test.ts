import { expect, test } from "vitest";
import { formatValue } from "../parts/Json";
import { formatReadable } from "../parts/values";
import { indented, parseAsWritten, withLongIntegers } from "./numbers";

test("long integer keeps its digits on a page", () => {
  const json =
    '{"seed":1234567890123456789,"text":"a\\":1234567890123456789","safe":9007199254740991,"f":0.12345678901234566}';
  const value = JSON.parse(withLongIntegers(json)) as Record<string, unknown>;
  expect(formatReadable(value.seed)).toBe("1234567890123456789");
  expect(formatValue(value)).toBe(json);
});

test("numbers are written as they were read", () => {
  const json = "[1.0,1e-7,3.10,18446744073709551615,2]";
  expect(JSON.stringify(parseAsWritten(json))).toBe(json);
});

test("indented JSON keeps its numbers and its order", () => {
  expect(indented('{"b": 1.0, "1": [ ], "a": ["x, y"]}')).toBe(
    '{\n  "b": 1.0,\n  "1": [],\n  "a": [\n    "x, y"\n  ]\n}',
  );
});
