const UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];
const DIGITS = 4;

/** Formats a number of things: `30,000`. */
export function formatCount(count: number): string {
  return count.toLocaleString("en");
}

/** Formats bytes with three digits at most: `64 MiB`, `1.9 GiB`. */
export function formatBytes(bytes: number): string {
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), UNITS.length - 1);
  const value = bytes / 1024 ** power;
  return `${value < 10 && power > 0 ? Number(value.toFixed(1)) : Math.round(value)} ${UNITS[power]}`;
}

/** Formats thousandths of a core: `0.25 cpus`. */
export function formatCpus(millis: number): string {
  return `${millis / 1000} ${millis === 1000 ? "cpu" : "cpus"}`;
}

/** Formats a number with about four digits: `0.8123`, `22,560`, `1.23E-7`. */
export function formatNumber(value: number): string {
  if (isExtreme(value)) return value.toLocaleString("en", { notation: "scientific", maximumSignificantDigits: 3 });
  return rounded(value).toLocaleString("en", { maximumSignificantDigits: 15 });
}

/**
 * Formats a number in a user's data as code has it, with about four digits: `0.8123`, `2026`, `1.234e-7`. An integer keeps
 * all digits, because it can be an id or a seed.
 */
export function formatDigits(value: number): string {
  if (Number.isSafeInteger(value) || !Number.isFinite(value)) return String(value);
  return isExtreme(value) ? Number(value.toPrecision(DIGITS)).toExponential() : String(rounded(value));
}

const isExtreme = (value: number) => value !== 0 && (Math.abs(value) < 1e-4 || Math.abs(value) >= 1e9);

/** Keeps the whole part. An accuracy of 0.99996 gets more digits, so that it does not look perfect. */
function rounded(value: number): number {
  if (Math.abs(value) >= 10 ** DIGITS) return Math.round(value);
  let digits = DIGITS;
  while (digits < 2 * DIGITS && Math.abs(Number(value.toPrecision(digits))) === 1) digits++;
  return Number(value.toPrecision(digits));
}

/** Formats a number with its noun: `1 iteration`, `22,560 iterations`. */
export function formatPlural(count: number, noun: string): string {
  return `${formatCount(count)} ${noun}${count === 1 ? "" : "s"}`;
}
