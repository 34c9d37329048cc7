import { expect, test } from "vitest";
import type { Definition, EventView, RunDetail } from "../../api/schema";
import { isOutdated } from "../../parts/dynamic";
import { stepState } from "../../parts/states";
import { forEachAround, itemsAt } from "../loop/loops";
import { scopeOf } from "../step/scope";
import { valueOf } from "../step/template";
import { processesOf } from "./attempts";
import { draw } from "./layout";

const FUNCTION = { parent: 0, kind: { step: { name: "workflow", dynamic: { catalog: "catalog" } } } };
const SUBMITTED = { root: 0, nodes: [{ kind: { parallel: { branches: [1] } } }, FUNCTION] } as Definition;

/** After `fit(depth)` and `score.map(part)`. */
const GROWN = {
  root: 0,
  nodes: [
    { kind: { parallel: { branches: [1, 2, 4] } } },
    FUNCTION,
    { parent: 0, kind: { for_each: { over: [], body: 3 } } },
    { parent: 2, kind: { step: { name: "fit" } } },
    { parent: 0, kind: { for_each: { over: [], body: 5 } } },
    { parent: 4, kind: { for_each: { over: [["part", { computed: "call.part" }]], body: 6 } } },
    { parent: 5, kind: { step: { name: "score" } } },
  ],
} as Definition;

const STEPS = [
  { name: "workflow", program: "dynamic" as const },
  ...["fit", "score"].map((name) => ({ name, program: "function" as const })),
];

test("definition is outdated only if the run has more steps", () => {
  expect(isOutdated(SUBMITTED, STEPS)).toBe(true);
  expect(isOutdated(GROWN, STEPS)).toBe(false);
  expect(isOutdated(GROWN, STEPS.slice(0, 1))).toBe(false);
});

test("function without calls is one box", () => {
  expect(draw(SUBMITTED, 900, false)).toMatchObject({ boxes: [{ content: FUNCTION.kind }], arrows: [] });
});

test.each([900, 260])("callees are in one frame below the function in %i px", (room) => {
  const { boxes, arrows, width } = draw(GROWN, room, false);
  const names = boxes.map(({ content: it }) => (it === "branches" ? it : "step" in it ? it.step.name : it.label));
  expect(names).toEqual(["workflow", "calls", "fit", "for each part", "score"]);
  const [caller, calls, fit, map] = boxes;
  expect(calls!.y).toBeGreaterThan(caller!.height);
  expect(map!.x > fit!.x + fit!.width || map!.y > fit!.y + fit!.height).toBe(true);
  expect(arrows).toHaveLength(1);
  expect(width).toBeLessThanOrEqual(room);
});

test("`call` has arguments, and never the items of a map", async () => {
  const stored = { run: { steps: STEPS } as RunDetail, definition: GROWN, iterations: () => Promise.resolve([]) };
  expect(await valueOf("${{ call.depth }}", scopeOf(stored, "fit", "2", { depth: 8 }))).toBe(8);
  const inMap = scopeOf(stored, "score", "0-1", { part: "b" });
  expect([await valueOf("${{ part }}", inMap), await valueOf("${{ call.part }}", inMap)]).toEqual(["b", undefined]);
});

test("arguments of a call are not in the definition", () => {
  expect(itemsAt(forEachAround(GROWN, "fit")[0]!, 0)).toBeUndefined();
});

test("function is suspended only after an attempt", () => {
  const states = [0, 1].map((attempts) => stepState({ program: "dynamic", state: "waiting", attempts }));
  expect(states).toEqual(["waiting", "suspended"]);
});

test("suspension and failure end a process of the function", () => {
  const events = [
    ["workflow", "attempt_launching"],
    ["workflow", "attempt_running"],
    ["fit", "step_ended"],
    ["workflow", "attempt_suspended"],
    ["workflow", "attempt_launching"],
    ["workflow", "attempt_failed"],
    ["fit", "attempt_launching"],
  ].map(([step, kind], time) => ({ step, kind, time: String(time) }) as EventView);
  const ended = [
    { started_at: "0", finished_at: "3", state: "succeeded" },
    { started_at: "4", finished_at: "5", state: "failed" },
  ];
  expect(processesOf("workflow", events, false)).toEqual(ended);
  expect(processesOf("workflow", events, true)).toEqual([...ended, { started_at: "6" }]);
});
