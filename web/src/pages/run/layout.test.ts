import { expect, test } from "vitest";
import type { Definition, Node } from "../../api/schema";
import { type Box, type Point, draw } from "./layout";

const step = (name: string): Node["kind"] => ({ step: { name, kind: "noop" } });

/** `first >> for_each(x, left | right) >> last` */
const WORKFLOW = {
  format: 1,
  name: "test",
  root: 0,
  nodes: [
    { kind: { sequence: [1, 2, 6] } },
    { kind: step("first") },
    { kind: { for_each: { over: [["x", { literal: [1, 2] }]], body: 3, tolerate: 0 } } },
    { kind: { parallel: { branches: [4, 5], join: "all" } } },
    { kind: step("left") },
    { kind: step("right") },
    { kind: step("last") },
  ],
} as unknown as Definition;

function boxesOf(width: number, isNarrow: boolean): Record<string, Box> {
  const { boxes } = draw(WORKFLOW, width, isNarrow);
  const name = ({ content }: Box) =>
    content === "branches" ? content : "step" in content ? content.step.name : "loop";
  return Object.fromEntries(boxes.map((box) => [name(box), box]));
}

const contains = (outer: Box, inner: Box) =>
  outer.x <= inner.x &&
  outer.y <= inner.y &&
  outer.x + outer.width >= inner.x + inner.width &&
  outer.y + outer.height >= inner.y + inner.height;

test("steps follow from left to right if there is room", () => {
  const { first, loop, last } = boxesOf(900, false);
  expect(first!.x + first!.width).toBeLessThan(loop!.x);
  expect(loop!.x + loop!.width).toBeLessThan(last!.x);
});

test("steps continue in the next row without room", () => {
  const { first, last } = boxesOf(400, false);
  expect(last!.y).toBeGreaterThan(first!.y + first!.height);
  expect(draw(WORKFLOW, 400, false).width).toBeLessThanOrEqual(400);
});

test("each step has its own row on narrow screens", () => {
  const { first, loop, last } = boxesOf(340, true);
  expect(first!.y + first!.height).toBeLessThan(loop!.y);
  expect(loop!.y + loop!.height).toBeLessThan(last!.y);
});

test("loop contains its branches, which do not overlap", () => {
  const { loop, branches, left, right } = boxesOf(900, false);
  expect(contains(loop!, branches!) && contains(branches!, left!) && contains(branches!, right!)).toBe(true);
  expect(left!.y + left!.height).toBeLessThan(right!.y);
});

test("both cases of a condition have the same width", () => {
  const nodes = [
    { kind: { when: { cond: "rows > 1000", then: 1, otherwise: 2 } } },
    { kind: step("train_with_many_rows") },
    { kind: step("skip") },
  ];
  const { boxes } = draw({ ...WORKFLOW, nodes } as unknown as Definition, 900, false);
  const [yes, wide, no, small] = boxes;
  expect(no!.width).toBe(yes!.width);
  expect(contains(yes!, wide!) && contains(no!, small!)).toBe(true);
});

/** Draws a graph of steps. By default, one edge passes two layers. */
function drawGraph(width: number, after = [[], [], [0], [0, 1], [2], [1, 3, 4]]) {
  const children = after.map((_, i) => i + 1);
  const nodes = [{ kind: { graph: { children, after } } }, ...children.map((i) => ({ kind: step(`s${i}`) }))];
  return { after, ...draw({ ...WORKFLOW, nodes } as unknown as Definition, width, false) };
}

const isIn = ({ x, y, width, height }: Box, [px, py]: Point, margin: number) =>
  px > x - margin && px < x + width + margin && py > y - margin && py < y + height + margin;

test.each([900, 400, 200])("each edge of a graph joins its steps and avoids others in %i px", (room) => {
  const { after, boxes, arrows, width, height } = drawGraph(room);
  expect(width).toBeLessThanOrEqual(room);
  const at = (point: Point) => boxes.findIndex((box) => isIn(box, point, 2));
  const edges = after.flatMap((earlier, i) => earlier.map((from) => [from, i]));
  expect(arrows.map((arrow) => [at(arrow[0]!), at(arrow.at(-1)!)])).toEqual(edges);
  expect(arrows.flat().filter((point) => boxes.some((box) => isIn(box, point, 0)))).toEqual([]);
  for (const box of boxes) {
    expect(contains({ ...box, x: 0, y: 0, width, height }, box)).toBe(true);
    const overlaps = ({ x, y, width, height }: Box) =>
      x < box.x + box.width && box.x < x + width && y < box.y + box.height && box.y < y + height;
    expect(boxes.filter(overlaps)).toEqual([box]);
  }
});

test("graph with many long edges is drawn with few points", () => {
  const after = Array.from({ length: 4000 }, (_, i) => (i < 2000 ? [] : [i - 2000, ...(i > 2000 ? [i - 1] : [])]));
  const { arrows } = drawGraph(900, after);
  expect(arrows).toHaveLength(3999);
  expect(arrows.flat().length).toBeLessThan(20_000);
});
