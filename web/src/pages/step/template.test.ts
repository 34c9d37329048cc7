import { expect, test } from "vitest";
import { namesIn, valueOf } from "./template";

const file = { name: "result.value.json", digest: "sha256:1", bytes: 9 };
const VARIABLES: Record<string, unknown> = {
  params: { day: "2026-12-01", none: null },
  fit: { result: { "a b": [1.5, 2] }, long: { $artifact: { ...file, outline: { values: { rmse: 0.5 } } } } },
};
const value = (template: string) => valueOf(template, (name) => Promise.resolve(VARIABLES[name]));

test("expressions select and combine values", async () => {
  expect(await value('${{ {"x": {"y": steps.fit.result["a b"][0]}, \'z\': [-1e-3, params.none, "}}"]} }}')).toEqual({
    x: { y: 1.5 },
    z: [-0.001, null, "}}"],
  });
  expect(await value("a-${{params.day}}-$${{ b }}")).toBe("a-2026-12-01-${{ b }}");
  expect(await value("")).toBe("");
});

test("a part of a long value is short, or has a pointer", async () => {
  expect(await value("${{ [fit.long.rmse, fit.long['a/b'][7]] }}")).toEqual([
    0.5,
    { $artifact: { ...file, name: "result.value.json/a~1b/7" } },
  ]);
});

test("a calculation has no value, instead of a wrong one", async () => {
  const calculations = ["1 + 1", "2 -1", "[1 2]", "size(params)", "params.day.size()", "true ? 1 : 2", "!true", "1u"];
  for (const code of [...calculations, "other.x", "params.x", "r'a'", "'''a'''", "[1", "9007199254740993"]) {
    expect(await value(`\${{ ${code} }}`), code).toBeUndefined();
  }
});

test("names in texts are no variables", () => {
  expect(namesIn("a.b ${{ fit.rows * 2 + 'c.d'.size() }} ${{ day.trim() }}")).toEqual(["fit.rows", "day"]);
});
