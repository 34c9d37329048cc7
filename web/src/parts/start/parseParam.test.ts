import { expect, test } from "vitest";
import type { Param } from "../../api/schema";
import { choicesOf, parseParam } from "./parseParam";

const parse = (type: Param["type"], text: string, preset?: unknown) =>
  parseParam({ name: "x", type, default: preset }, text);

test("text for a parameter with a type goes to the coordinator unchanged", () => {
  for (const [type, text] of [
    ["int", "1234567890123456789"],
    ["float", "1.0"],
    ["bool", "false"],
    ["list", "[1.0, 32]"],
    ["list", "1, 2"],
    ["string", "select 1\n-- all\nwhere x"],
  ] as const) {
    expect(parse(type, text)).toEqual({ value: text });
  }
  const declared = { name: "str | None", form: {} };
  expect(parseParam({ name: "x", type: "any", declared }, "3.10")).toEqual({ value: "3.10" });
});

test("text for a parameter without a type is JSON if it can be", () => {
  expect(JSON.stringify(parse("any", '{"a": 1.0}'))).toBe('{"value":{"a":1.0}}');
  expect(parse("any", "plain text")).toEqual({ value: "plain text" });
});

test("text that is no number is a mistake", () => {
  expect(parse("int", "1.5")).toHaveProperty("mistake");
  expect(parse("float", "fast")).toHaveProperty("mistake");
});

test("emptied field never becomes the default", () => {
  expect(parse("int", "", 3)).toHaveProperty("mistake");
  expect(parse("string", "")).toHaveProperty("mistake");
  expect(parse("string", "", "text")).toEqual({ value: "" });
  expect(parse("list", "", [1])).toEqual({ value: "" });
  expect(parseParam({ name: "x", type: "any", optional: "int" }, "")).toEqual({ value: null });
});

test("enum has one choice for each member", () => {
  const choice = [
    ["trial", 1],
    ["live", 2],
    ["TRIAL", 1],
    ["LIVE", 2],
  ];
  const declared = { name: "Mode", form: { one_of: ["null", { choice }] } } as unknown as Param["declared"];
  expect(choicesOf({ name: "x", type: "any", declared })).toEqual(choice.slice(0, 2));
});
