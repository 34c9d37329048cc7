import type { CSSProperties } from "react";
import { COLORS } from "../../parts/plot/lines";
import { MAX_RUNS } from "./rows";

/** With this distance in degrees, no hue comes back, and neighbors differ clearly. */
const GOLDEN_ANGLE = 137.5;

/** Returns the token for the color of a compared run. */
export const colorOf = (index: number): string => COLORS[index] ?? `run-${index}`;

/** Defines the tokens that the theme does not have. */
export const RUN_COLORS: CSSProperties = Object.fromEntries(
  Array.from({ length: MAX_RUNS }, (_, i) => [`--run-${i}`, `oklch(${i % 2 ? 0.56 : 0.68} 0.14 ${i * GOLDEN_ANGLE})`]),
);
