import type { Definition, Node, Step } from "../../api/schema";
import { isCalls } from "../../parts/dynamic";
import { arrange } from "./layers";

/** A box of the drawing. Coordinates are in pixels, from the top left corner. */
export interface Box {
  x: number;
  y: number;
  width: number;
  height: number;
  content: { step: Step } | { group: Node; label: string } | "branches";
}

export type Point = [x: number, y: number];

export interface Drawing {
  width: number;
  height: number;
  /** Outer boxes come before inner ones. */
  boxes: Box[];
  /** The corners of each arrow. */
  arrows: Point[][];
}

const STEP_HEIGHT = 46;
const ARROW = 24;
const BRANCH_GAP = 10;
const PADDING = 12;
const LABEL_HEIGHT = 26;
const STRIP_HEIGHT = 14;
const CHAR = 7.4;
/** Room for the round or the number of iterations behind a label. */
const PROGRESS = 76;
const MAX_LABEL = 300;

const EMPTY: Drawing = { width: 0, height: 0, boxes: [], arrows: [] };

/**
 * Draws a workflow as its author wrote it: boxes in boxes, from left to right. What does not fit into the width continues in
 * the next row. With `isNarrow`, each box has its own row.
 */
export function draw(definition: Definition, width: number, isNarrow: boolean): Drawing {
  const { nodes, root } = definition;

  function drawNode(id: number, room: number): Drawing {
    const node = nodes[id]!;
    const { kind } = node;
    const inside = room - 2 * PADDING;
    if ("step" in kind) return drawStep(kind.step);
    if ("sequence" in kind)
      return rows(
        kind.sequence.map((child) => drawNode(child, room)),
        room,
        isNarrow,
      );
    if ("parallel" in kind) {
      const children = kind.parallel.branches.map((child) => drawNode(child, inside));
      const first = nodes[kind.parallel.branches[0] ?? -1]?.kind;
      if (!first || !("step" in first) || !first.step.dynamic) return branches(children);
      const callees = children.length > 1 ? frame(wrap(children.slice(1), inside), inside, node, "calls") : EMPTY;
      return rows([children[0]!, callees], room, true);
    }
    if ("graph" in kind) {
      const children = kind.graph.children.map((child) => drawNode(child, inside));
      const drawing = graph(children, kind.graph.after, id === root ? room : inside);
      return id === root ? drawing : branches([drawing]);
    }
    const body = (child: number, label: string) => frame(drawNode(child, inside), inside, node, label);
    if ("for_each" in kind) {
      if (isCalls(node)) return drawNode(kind.for_each.body, room);
      const { over, zip } = kind.for_each;
      return body(kind.for_each.body, `for each ${over.map(([name]) => name).join(zip ? ", " : " × ")}`);
    }
    if ("repeat" in kind) return body(kind.repeat.body, `repeat until ${kind.repeat.until}`);
    const { cond, then, otherwise } = kind.when;
    const cases = [body(then, `if ${cond}`)];
    if (typeof otherwise === "number") cases.push(body(otherwise, "else"));
    const widest = Math.max(...cases.map(({ width }) => width));
    return stack(cases.map((drawing) => widen(drawing, widest)));
  }

  return drawNode(root, width);
}

function drawStep(step: Step): Drawing {
  const name = step.title || step.name;
  const width = Math.min(Math.max(name.length * CHAR + 28, 132), 230);
  return {
    width,
    height: STEP_HEIGHT,
    boxes: [{ x: 0, y: 0, width, height: STEP_HEIGHT, content: { step } }],
    arrows: [],
  };
}

/** Returns the boxes and arrows of a drawing at another place. */
function move({ boxes, arrows }: Drawing, x: number, y: number): Pick<Drawing, "boxes" | "arrows"> {
  return {
    boxes: boxes.map((box) => ({ ...box, x: box.x + x, y: box.y + y })),
    arrows: arrows.map((arrow) => arrow.map(([px, py]) => [px + x, py + y])),
  };
}

function join(width: number, height: number, parts: Pick<Drawing, "boxes" | "arrows">[]): Drawing {
  return { width, height, boxes: parts.flatMap((part) => part.boxes), arrows: parts.flatMap((part) => part.arrows) };
}

/** Places drawings beside each other, with arrows between them, in as many rows as they need. */
function rows(all: Drawing[], room: number, isNarrow: boolean): Drawing {
  const lines: Drawing[][] = [];
  let used = Infinity;
  for (const drawing of all.filter((drawing) => drawing.width > 0)) {
    used += ARROW + drawing.width;
    if (used > room || isNarrow) {
      lines.push([]);
      used = drawing.width;
    }
    lines.at(-1)!.push(drawing);
  }
  if (lines.length === 0) return EMPTY;

  const lineWidth = (line: Drawing[]) => line.reduce((sum, { width }) => sum + width + ARROW, -ARROW);
  const width = Math.max(...lines.map(lineWidth));
  const isColumn = lines.every((line) => line.length === 1);
  const parts: Pick<Drawing, "boxes" | "arrows">[] = [];
  let top = 0;
  let previous: { center: number; bottom: number } | undefined;
  for (const line of lines) {
    const height = Math.max(...line.map((drawing) => drawing.height));
    const middle = top + height / 2;
    let x = isColumn ? (width - lineWidth(line)) / 2 : 0;
    line.forEach((drawing, i) => {
      const y = middle - drawing.height / 2;
      const center = x + drawing.width / 2;
      parts.push(move(drawing, x, y));
      if (i > 0)
        parts.push({
          boxes: [],
          arrows: [
            [
              [x - ARROW, middle],
              [x - 1, middle],
            ],
          ],
        });
      else if (previous) parts.push({ boxes: [], arrows: [turn(previous.center, previous.bottom, center, y)] });
      previous = { center, bottom: y + drawing.height };
      x += drawing.width + ARROW;
    });
    top += height + ARROW;
  }
  return join(width, top - ARROW, parts);
}

/** An arrow from the lower edge of a box to the upper edge of one in the next row. */
function turn(fromX: number, fromY: number, toX: number, toY: number): Point[] {
  const between = toY - ARROW / 2;
  return [
    [fromX, fromY],
    [fromX, between],
    [toX, between],
    [toX, toY - 1],
  ];
}

/** Places drawings like the words of a text. They have no arrows, because only the function knows their order. */
function wrap(all: Drawing[], room: number): Drawing {
  let [x, y, width, height] = [0, 0, 0, 0];
  const parts = all.map((drawing) => {
    if (x > 0 && x + drawing.width > room) [x, y] = [0, height + BRANCH_GAP];
    const part = move(drawing, x, y);
    [width, height] = [Math.max(width, x + drawing.width), Math.max(height, y + drawing.height)];
    x += drawing.width + BRANCH_GAP;
    return part;
  });
  return join(width, height, parts);
}

/** Places drawings below each other. */
const stack = (all: Drawing[]): Drawing => wrap(all, 0);

/** Widens the outer box of a drawing. Its content stays in the middle. */
function widen({ boxes, arrows, height, width: before }: Drawing, width: number): Drawing {
  const [outer, ...rest] = boxes;
  const inner = move({ boxes: rest, arrows, width, height }, (width - before) / 2, 0);
  return join(width, height, [{ boxes: [{ ...outer!, width }], arrows: [] }, inner]);
}

/** Draws children with their edges from left to right, or else downwards. If nothing fits, it is the first of these. */
function graph(children: Drawing[], after: number[][], room: number): Drawing {
  function oriented(isDown: boolean, full?: number): Drawing {
    const turned = ([a, b]: Point): Point => (isDown ? [b, a] : [a, b]);
    const sizes = children.map(({ width, height }) => turned([width, height]));
    const { size, corners, edges } = arrange(sizes, after, full);
    const parts = children.map((child, i) => move(child, ...turned(corners[i]!)));
    return join(...turned(size), [...parts, { boxes: [], arrows: edges.map((edge) => edge.map(turned)) }]);
  }

  const right = oriented(false);
  if (right.width <= room) return right;
  // Edges that pass a row need room too.
  for (const share of [1, 0.85, 0.7]) {
    const down = oriented(true, share * room);
    if (down.width <= room) return down;
  }
  return right;
}

/** Brackets around branches that run at the same time. */
function branches(all: Drawing[]): Drawing {
  const inner = stack(all);
  const width = inner.width + 2 * PADDING;
  const box: Box = { x: 0, y: 0, width, height: inner.height, content: "branches" };
  return join(width, inner.height, [{ boxes: [box], arrows: [] }, move(inner, PADDING, 0)]);
}

/** A box with a label around a loop or a condition. Loops have room for a strip of their iterations. */
function frame(inner: Drawing, room: number, group: Node, label: string): Drawing {
  const strip = "for_each" in group.kind ? STRIP_HEIGHT : 0;
  const width = Math.max(inner.width, Math.min(label.length * 6 + PROGRESS, MAX_LABEL, room)) + 2 * PADDING;
  const height = inner.height + LABEL_HEIGHT + PADDING + strip;
  const box: Box = { x: 0, y: 0, width, height, content: { group, label } };
  return join(width, height, [{ boxes: [box], arrows: [] }, move(inner, (width - inner.width) / 2, LABEL_HEIGHT)]);
}
