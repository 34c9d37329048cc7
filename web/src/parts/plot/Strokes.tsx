import { memo } from "react";
import { type Look, type Spot, pathOf } from "./lines";

export interface Stroke {
  look: Look;
  spots: Spot[];
  /** Ends the line with a cross. */
  isBroken?: boolean;
}

/** Draws lines into an SVG, the first one on top. It renders again only if the array is another one. */
export const Strokes = memo(function Strokes({ strokes }: { strokes: Stroke[] }) {
  return (
    <g className={`strokes ${strokes.length > 40 ? "crowded" : strokes.length > 12 ? "many" : ""}`}>
      {strokes.toReversed().map(({ look: { key, color, weight }, spots, isBroken }) => {
        const drawn = spots.filter(([, y]) => !Number.isNaN(y));
        const end = drawn.at(-1);
        return (
          <g key={key} className={weight} style={{ color }}>
            <path className="line" d={pathOf(spots)} />
            {end && !isBroken && <circle cx={end[0]} cy={end[1]} r={2.5} />}
            {end && isBroken && <path className="cross" d={`M${end[0] - 4} ${end[1] - 4}l8 8m0 -8l-8 8`} />}
          </g>
        );
      })}
    </g>
  );
});
