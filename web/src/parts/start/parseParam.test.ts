import { expect, test } from "vitest";
import { parseParam } from "./parseParam";

const parse = (type: "string" | "int" | "float" | "bool" | "list" | "any", text: string, preset?: unknown) =>
  parseParam({ name: "x", type, default: preset }, text);

test("text becomes a value of the parameter's type", () => {
  expect(parse("int", " 20 ")).toEqual({ value: 20 });
  expect(parse("float", "1e-3")).toEqual({ value: 0.001 });
  expect(parse("bool", "false")).toEqual({ value: false });
  expect(parse("list", "[64, 32]")).toEqual({ value: [64, 32] });
  expect(parse("string", "12")).toEqual({ value: "12" });
  expect(parse("any", '{"a": 1}')).toEqual({ value: { a: 1 } });
  expect(parse("any", "plain text")).toEqual({ value: "plain text" });
});

test("text of another type is a mistake", () => {
  for (const [type, text] of [
    ["int", "1.5"],
    ["float", "fast"],
    ["list", "1, 2"],
    ["list", "{}"],
  ] as const) {
    expect(parse(type, text)).toHaveProperty("mistake");
  }
});

test("empty field is only a mistake without a default", () => {
  expect(parse("int", "")).toHaveProperty("mistake");
  expect(parse("string", "")).toHaveProperty("mistake");
  expect(parse("int", "", 3)).toEqual({ value: undefined });
  expect(parse("string", "", "text")).toEqual({ value: "" });
});

test("text for a declared type goes to the coordinator unchanged", () => {
  const declared = { name: "list[str]", form: {} };
  expect(parseParam({ name: "x", type: "list", declared }, "1042,3.10")).toEqual({ value: "1042,3.10" });
});
