import { formatValue } from "../../parts/Json";
import { formatDigits } from "../../parts/amounts";
import { axisOf, formatTicks } from "../../parts/plot/axis";

/** An axis of parallel coordinates. */
export interface Dimension {
  isLog: boolean;
  /** Returns 0 at the bottom and 1 at the top. */
  place: (value: unknown) => number;
  ticks: { label: string; place: number }[];
}

/** Up to this many values get a label each, at equal distances. */
const MAX_CHOICES = 8;

/** Formats the value of a variable. Sampled numbers have more digits than anyone reads. */
export function formatSample(value: unknown): string {
  return typeof value === "number" ? formatDigits(value) : formatValue(value);
}

/** Returns the axis for the values of a variable. */
export function dimensionOf(values: unknown[]): Dimension {
  const numbers = values.filter((value) => typeof value === "number");
  const areNumbers = numbers.length === values.length;
  const distinct = new Set(numbers).size;
  if (areNumbers && (distinct > MAX_CHOICES || distinct === values.length)) return numberDimension(numbers);
  const sorted = areNumbers
    ? numbers.toSorted((a, b) => a - b)
    : values.toSorted((a, b) => formatValue(a).localeCompare(formatValue(b)));
  const choices = new Map(sorted.map((value) => [JSON.stringify(value), formatSample(value)]));
  const places = new Map([...choices.keys()].map((key, i) => [key, choices.size > 1 ? i / (choices.size - 1) : 0.5]));
  const every = Math.ceil(choices.size / MAX_CHOICES);
  return {
    isLog: false,
    place: (value) => places.get(JSON.stringify(value)) ?? NaN,
    ticks: [...choices].map(([key, label]) => ({ label, place: places.get(key)! })).filter((_, i) => i % every === 0),
  };
}

/** The scale is logarithmic if that brings the median nearer to the middle, as it does after `log_uniform`. */
export function numberDimension(numbers: number[]): Dimension {
  const sorted = numbers.toSorted((a, b) => a - b);
  const [low = 0, median = 0, high = 0] = [sorted[0], sorted[sorted.length >> 1], sorted.at(-1)];
  const isWhole = numbers.every(Number.isInteger);
  const [linear, log] = [axisOf(numbers, { isWhole }), axisOf(numbers, { isLog: true })];
  const isLog = low > 0 && high >= 10 * low && Math.abs(log.place(median) - 0.5) < Math.abs(linear.place(median) - 0.5);
  const { place, ticks } = isLog ? log : linear;
  const labels = ticks.length > 1 ? formatTicks(ticks) : ticks.map(formatSample);
  return {
    isLog,
    place: (value) => (typeof value === "number" ? place(value) : NaN),
    ticks: ticks.map((tick, i) => ({ label: labels[i]!, place: place(tick) })),
  };
}
