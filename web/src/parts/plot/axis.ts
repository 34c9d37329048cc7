/** Maps numbers to places along one side of a chart. */
export interface Axis {
  /** Returns 0 at the start and 1 at the end. NaN: a logarithmic axis has no place for the value. */
  place: (value: number) => number;
  /** Round values for labels, in ascending order. */
  ticks: number[];
}

interface Options {
  isLog?: boolean;
  /** Allows only whole numbers as ticks. */
  isWhole?: boolean;
  /** The approximate number of ticks. */
  count?: number;
}

/** Removes the error of a multiplication, like that in 0.30000000000000004. */
const exact = (value: number) => Number(value.toPrecision(15));

/** Returns the axis from the lowest to the highest value. If they are equal, the value is in the middle. */
export function axisOf(values: number[], { isLog = false, isWhole = false, count = 5 }: Options = {}): Axis {
  const usable = isLog ? values.filter((value) => value > 0) : values;
  const low = usable.reduce((a, b) => Math.min(a, b), Infinity);
  const high = usable.reduce((a, b) => Math.max(a, b), -Infinity);
  // Halves do not overflow in a subtraction.
  const project = (value: number) => (isLog ? (value > 0 ? Math.log10(value) : NaN) : value / 2);
  const [start, span] = [project(low), project(high) - project(low)];
  if (!(span > 0)) return { place: (value) => 0.5 + 0 * project(value), ticks: usable.slice(0, 1) };
  return {
    place: (value) => (project(value) - start) / span,
    ticks: isLog && high / low >= 10 ? logTicks(low, high, count) : linearTicks(low, high, count, isWhole),
  };
}

function linearTicks(low: number, high: number, count: number, isWhole: boolean): number[] {
  const rough = Math.max(high / count - low / count, isWhole ? 1 : 0);
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = power * ([1, 2, 5].find((factor) => rough <= 1.4 * factor * power) ?? 10);
  const first = Math.ceil(exact(low / step));
  const ticks = Array.from({ length: 2 * count }, (_, i) => exact((first + i) * step));
  return [...new Set(ticks)].filter((tick) => tick <= high);
}

function logTicks(low: number, high: number, count: number): number[] {
  const [first, last] = [Math.floor(Math.log10(low)), Math.ceil(Math.log10(high))];
  const decades = Math.log10(high) - Math.log10(low);
  const factors = 3 * decades <= count + 1 ? [1, 2, 5] : 2 * decades <= count + 1 ? [1, 3] : [1];
  const every = Math.ceil(decades / (count + 1));
  return Array.from({ length: last - first + 1 }, (_, i) => first + i)
    .filter((exponent) => exponent % every === 0)
    .flatMap((exponent) => factors.map((factor) => Number(`${factor}e${exponent}`)))
    .filter((tick) => tick >= low && tick <= high);
}

/** Returns short labels like `20K` or `1e-5`, with the fewest digits that show each tick exactly. */
export function formatTicks(ticks: number[]): string[] {
  const notation = ticks.some((tick) => Math.abs(tick) >= 1e4) ? "compact" : "standard";
  return ticks.map((tick) => {
    const size = Math.abs(tick);
    if (size !== 0 && (size < 1e-4 || size >= 1e12)) return tick.toExponential().replace("+", "");
    return tick.toLocaleString("en", { notation, maximumSignificantDigits: 8 });
  });
}
