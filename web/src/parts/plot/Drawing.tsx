import { type KeyboardEvent, type MouseEvent, type ReactNode, useMemo, useState } from "react";
import { type Stroke, Strokes } from "./Strokes";
import { nearest } from "./lines";
import "./curves.css";

/** Lets several parts of a page highlight and open the same line, by its key. */
export interface Linked {
  active?: string;
  onActive?: (key: string | undefined) => void;
  onOpen?: (key: string) => void;
}

interface Props extends Linked {
  /** Describes the drawing for screen readers. */
  label: string;
  width: number;
  height: number;
  /** Keep the array the same while the data is the same. */
  strokes: Stroke[];
  /** SVG elements below and above the lines. */
  below: ReactNode;
  above?: ReactNode;
  /** Describes a point of a stroke. Both are indexes. */
  describe: (stroke: number, point: number) => ReactNode;
}

const clamp = (index: number, count: number) => Math.min(Math.max(index, 0), count - 1);

/**
 * Lines that the pointer and the arrow keys can follow. The highlighted line has a layer of its own, so the browser does not
 * paint the other lines again.
 */
export function Drawing({
  label,
  width,
  height,
  strokes,
  below,
  above,
  describe,
  active,
  onActive,
  onOpen,
}: Props): ReactNode {
  const [cursor, setCursor] = useState<{ key: string; point: number }>();
  const index = strokes.findIndex(({ look }) => look.key === (cursor?.key ?? active));
  const stroke = strokes[index];
  const point = cursor && stroke ? clamp(cursor.point, stroke.spots.length) : -1;
  const spot = stroke?.spots[point];
  const highlighted = useMemo(() => (stroke ? [stroke] : []), [stroke]);

  const move = (to?: { line: number; point: number }) => {
    const key = to && strokes[to.line]?.look.key;
    setCursor(to && key !== undefined ? { key, point: to.point } : undefined);
    onActive?.(key);
  };
  const find = ({ clientX, clientY, currentTarget }: MouseEvent) => {
    const { left, top } = currentTarget.getBoundingClientRect();
    const lines = strokes.map(({ spots }) => spots);
    return nearest(lines, [clientX - left, clientY - top]);
  };
  const onKeyDown = (event: KeyboardEvent) => {
    const moves: Record<string, [number, number]> = {
      ArrowRight: [0, 1],
      ArrowLeft: [0, -1],
      ArrowDown: [1, 0],
      ArrowUp: [-1, 0],
      Home: [0, -Infinity],
      End: [0, Infinity],
    };
    const by = moves[event.key];
    if (by && !cursor) move({ line: 0, point: Infinity });
    else if (by) move({ line: clamp(index + by[0], strokes.length), point: point + by[1] });
    else if (event.key === "Enter" && cursor) onOpen?.(cursor.key);
    else if (event.key === "Escape" && cursor) move();
    else return;
    event.preventDefault();
    event.stopPropagation();
  };

  const [x, y] = spot && !Number.isNaN(spot[1]) ? spot : [spot?.[0] ?? 0, height / 2];
  return (
    <div
      className={`drawing-area${stroke && strokes.length > 1 ? " dimmed" : ""}${onOpen ? " opens" : ""}`}
      role="application"
      aria-roledescription="chart"
      aria-label={`${label}. Arrow keys move${onOpen ? ", Enter opens a line" : ""}`}
      tabIndex={0}
      onKeyDown={onKeyDown}
      onBlur={() => move()}
      onPointerMove={(event) => move(find(event))}
      onPointerDown={(event) => move(find(event))}
      onPointerLeave={({ pointerType }) => pointerType === "mouse" && move()}
      onClick={(event) => {
        const found = find(event);
        if (found) onOpen?.(strokes[found.line]!.look.key);
      }}
    >
      <svg width={width} height={height} aria-hidden>
        {below}
      </svg>
      <svg width={width} height={height} className="all" aria-hidden>
        <Strokes strokes={strokes} />
      </svg>
      <svg width={width} height={height} className="highlight" aria-hidden>
        <Strokes strokes={highlighted} />
        {spot && stroke && !Number.isNaN(spot[1]) && (
          <circle className="cursor" cx={x} cy={y} r={4} style={{ color: stroke.look.color }} />
        )}
        {above}
      </svg>
      <div aria-live="polite">
        {spot && (
          <div
            className="tip num"
            style={{
              ...(x < width / 2 ? { left: x + 10 } : { right: width - x + 10 }),
              ...(y < height / 2 ? { top: Math.max(y, 0) + 10 } : { bottom: Math.max(height - y, 0) + 10 }),
              maxWidth: Math.max(x, width - x) - 10,
            }}
          >
            {describe(index, point)}
          </div>
        )}
      </div>
    </div>
  );
}
