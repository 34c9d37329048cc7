import type { CurveView } from "../../api/schema";

/** The number of series whose colors the theme has. They differ clearly. */
export const CLEAR_COLORS = 10;
/** With this distance in degrees, no hue comes back, and neighbors differ clearly. */
const GOLDEN_ANGLE = 137.508;

/** Returns another CSS color for each index. */
export function colorOf(index: number): string {
  if (index >= CLEAR_COLORS) return `oklch(${index % 2 ? 0.56 : 0.68} 0.14 ${(index * GOLDEN_ANGLE).toFixed(1)})`;
  return index === 0 ? "var(--accent)" : `var(--series-${index + 1})`;
}

/** How to draw and name a curve. */
export interface Look {
  /** The same in all charts of a page, so that they highlight the same thing. */
  key: string;
  label: string;
  /** A CSS color. */
  color: string;
  weight?: "strong" | "faint";
  /** The axis leaves no room for its values, because they would flatten all other lines. */
  isOutlier?: boolean;
}

export interface Line extends Look {
  curve: CurveView;
}

/** Returns whether no line has more than one value, so that a chart would have only dots. */
export const hasOnlyPoints = (lines: Line[]): boolean => lines.every(({ curve }) => curve.logged <= 1);

/** A position in pixels. */
export type Spot = [x: number, y: number];

/** Returns an SVG path. It has a gap at each spot without a position. A single spot becomes a dot. */
export function pathOf(spots: Spot[]): string {
  let isDrawing = false;
  return spots
    .map(([x, y]) => {
      const wasDrawing = isDrawing;
      isDrawing = !Number.isNaN(y);
      if (!isDrawing) return "";
      const at = `${x.toFixed(1)} ${y.toFixed(1)}`;
      return wasDrawing ? `L${at}` : `M${at}h0`;
    })
    .join("");
}

/** Returns the line that is nearest to a position, and the nearer end of that part of it. */
export function nearest(lines: Spot[][], [x, y]: Spot): { line: number; point: number } | undefined {
  let found;
  let least = Infinity;
  for (const [line, spots] of lines.entries()) {
    for (const [point, from] of spots.entries()) {
      const next = spots[point + 1];
      const to = next && !Number.isNaN(next[1]) ? next : from;
      const [dx, dy] = [to[0] - from[0], to[1] - from[1]];
      const along = ((x - from[0]) * dx + (y - from[1]) * dy) / (dx * dx + dy * dy || 1);
      const part = Math.min(Math.max(along, 0), 1);
      const distance = (from[0] + part * dx - x) ** 2 + (from[1] + part * dy - y) ** 2;
      // Of lines that overlap, the first one is on top.
      if (distance < least) [least, found] = [distance, { line, point: part > 0.5 ? point + 1 : point }];
    }
  }
  return found;
}

/** Returns the step of the newest value. `undefined`: the value is NaN or infinite, so the curve has no point for it. */
export function newestStep({ steps, values, last }: Pick<CurveView, "steps" | "values" | "last">): number | undefined {
  return steps.findLast((_, i) => values[i] === last);
}

/** Groups lines by their metric. The loss comes first, because people look for it first. */
export function byMetric(lines: Line[]): [string, Line[]][] {
  const groups = new Map<string, Line[]>();
  for (const line of lines) groups.set(line.curve.name, [...(groups.get(line.curve.name) ?? []), line]);
  return sortMetrics([...groups.keys()]).map((name) => [name, groups.get(name)!]);
}

export function sortMetrics(names: string[]): string[] {
  const isLoss = (name: string) => Number(/loss/i.test(name));
  return names.toSorted((a, b) => isLoss(b) - isLoss(a) || a.localeCompare(b, "en", { numeric: true }));
}
