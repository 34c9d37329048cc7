/**
 * Places the boxes of a graph in layers, so that all edges have the same direction and go around the boxes. "Along" is this
 * direction, and "across" the other one.
 */

export type Pair = [along: number, across: number];

export interface Layers {
  size: Pair;
  /** The corner of each box that is nearest to the origin. */
  corners: Pair[];
  /** The points of each edge. */
  edges: Pair[][];
}

/** A box, or the place where the edges of a box pass a layer. */
interface Cell {
  layer: number;
  size: Pair;
  /** Across, of its middle. */
  middle: number;
  before: Cell[];
  behind: Cell[];
}

const LAYER_GAP = 44;
const MAX_LAYER_GAP = 120;
const CELL_GAP = 12;
const TIP = 8;
const CURVE_POINTS = 10;
const PASSES = 7;
/** If edges need more places, they are straight lines. */
const MAX_PASSAGES = 20_000;

/** `after` has for each box the earlier boxes that it waits for. If a layer is `full` across, a box moves to a later one. */
export function arrange(sizes: Pair[], after: number[][], full = Infinity): Layers {
  const filled: number[] = [];
  const boxes: Cell[] = [];
  const lastLayers = sizes.map(() => 0);
  sizes.forEach((size, i) => {
    let layer = after[i]!.reduce((most, earlier) => Math.max(most, boxes[earlier]!.layer + 1), 0);
    while (filled[layer] && filled[layer]! + size[1] > full) layer++;
    filled[layer] = (filled[layer] ?? 0) + size[1] + CELL_GAP;
    for (const earlier of after[i]!) lastLayers[earlier] = Math.max(lastLayers[earlier]!, layer);
    boxes.push({ layer, size, middle: 0, before: [], behind: [] });
  });
  const passages = boxes.map((box, i) => Math.max(lastLayers[i]! - box.layer - 1, 0));
  const isRouted = passages.reduce((sum, count) => sum + count, 0) <= MAX_PASSAGES;

  // All edges of a box share one way through the later layers.
  const ways = boxes.map((box, i) => {
    const way = [box];
    while (isRouted && way.length <= passages[i]!) {
      const cell: Cell = { layer: box.layer + way.length, size: [0, 0], middle: 0, before: [], behind: [] };
      connect(way.at(-1)!, cell);
      way.push(cell);
    }
    return way;
  });
  const wayTo = (box: Cell, earlier: number) => ways[earlier]!.slice(0, box.layer - boxes[earlier]!.layer);
  const layers: Cell[][] = [];
  boxes.forEach((box, i) => after[i]!.forEach((earlier) => connect(wayTo(box, earlier).at(-1)!, box)));
  for (const cell of ways.flat()) (layers[cell.layer] ??= []).push(cell);

  const across = Math.max(...layers.map(extent));
  for (let pass = 0; pass < PASSES; pass++) {
    for (const layer of pass % 2 ? [...layers].reverse() : layers) align(layer, pass % 2 ? "behind" : "before", across);
  }

  const starts: number[] = [];
  const ends: number[] = [];
  for (const layer of layers) {
    starts.push(ends.length > 0 ? ends.at(-1)! + gapBefore(layer) : 0);
    ends.push(starts.at(-1)! + Math.max(...layer.map((cell) => cell.size[0])));
  }
  const edge = (way: Cell[], to: Cell): Pair[] => [
    [starts[way[0]!.layer]! + way[0]!.size[0], way[0]!.middle],
    ...way.flatMap((from, i) => {
      const next = way[i + 1] ?? to;
      return curve([ends[from.layer]!, from.middle], [starts[next.layer]! - TIP, next.middle], isRouted);
    }),
    [starts[to.layer]! - 1, to.middle],
  ];
  return {
    size: [ends.at(-1)!, across],
    corners: boxes.map((box) => [starts[box.layer]!, box.middle - box.size[1] / 2]),
    edges: boxes.flatMap((box, i) => after[i]!.map((earlier) => edge(wayTo(box, earlier), box))),
  };
}

function connect(from: Cell, to: Cell): void {
  from.behind.push(to);
  to.before.push(from);
}

function extent(layer: Cell[]): number {
  return layer.reduce((sum, cell) => sum + cell.size[1] + CELL_GAP, -CELL_GAP);
}

/** Moves the cells of a layer as near to their neighbors on one side as they can be within `across`, without overlapping. */
function align(layer: Cell[], side: "before" | "behind", across: number): void {
  for (const cell of layer.filter((cell) => cell[side].length > 0)) {
    cell.middle = cell[side].reduce((sum, other) => sum + other.middle, 0) / cell[side].length;
  }
  layer.sort((a, b) => a.middle - b.middle);
  // Cells that would overlap move together, by the mean of their wishes.
  const groups: { shift: number; count: number }[] = [];
  let used = 0;
  const packed = layer.map((cell) => {
    const middle = used + cell.size[1] / 2;
    used += cell.size[1] + CELL_GAP;
    let group = { shift: cell.middle - middle, count: 1 };
    while (groups.length > 0 && groups.at(-1)!.shift > group.shift) {
      const { shift, count } = groups.pop()!;
      group = {
        shift: (shift * count + group.shift * group.count) / (count + group.count),
        count: count + group.count,
      };
    }
    groups.push(group);
    return middle;
  });
  const free = across - extent(layer);
  const shifts = groups.flatMap(({ shift, count }) =>
    Array<number>(count).fill(Math.min(Math.max(Math.round(shift), 0), free)),
  );
  layer.forEach((cell, i) => (cell.middle = packed[i]! + shifts[i]!));
}

/** Steep edges get more room, so that they stay apart. */
function gapBefore(layer: Cell[]): number {
  const offsets = layer.flatMap((cell) => cell.before.map((other) => Math.abs(other.middle - cell.middle)));
  const steepest = offsets.reduce((most, offset) => Math.max(most, offset), 0);
  return Math.round(Math.min(Math.max(steepest / 6, LAYER_GAP), MAX_LAYER_GAP));
}

/** Returns the points of a line that begins and ends in the direction of the edges. */
function curve(from: Pair, to: Pair, isSmooth: boolean): Pair[] {
  if (!isSmooth || from[1] === to[1]) return [from, to];
  return Array.from({ length: CURVE_POINTS + 1 }, (_, i) => {
    const t = i / CURVE_POINTS;
    const along = t * (1.5 - 1.5 * t + t * t);
    const across = t * t * (3 - 2 * t);
    return [from[0] + (to[0] - from[0]) * along, from[1] + (to[1] - from[1]) * across];
  });
}
