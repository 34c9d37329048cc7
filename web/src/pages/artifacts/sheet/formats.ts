// Each function writes a value that Parquet stores as an integer. `digits` is the number of digits after the point.

const DAY_SECONDS = 86_400n;
const WEEKDAYS = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];

export type Format = (value: bigint) => string;

export function formatDecimal(value: bigint, digits: number): string {
  if (value < 0n) return `-${formatDecimal(-value, digits)}`;
  const text = String(value).padStart(digits + 1, "0");
  return digits > 0 ? `${text.slice(0, -digits)}.${text.slice(-digits)}` : text;
}

/** Writes a duration or a time of day, like `2 days 01:02:03.5`. A minus sign applies to all parts. */
export function formatClock(value: bigint, digits: number): string {
  if (value < 0n) return `-${formatClock(-value, digits)}`;
  const [seconds, rest] = divide(value, 10n ** BigInt(digits));
  const days = seconds / DAY_SECONDS;
  const fraction = formatDecimal(rest, digits)
    .slice(1)
    .replace(/\.?0*$/, "");
  const clock = formatSecond(seconds % DAY_SECONDS).slice(-8) + fraction;
  return days === 0n ? clock : `${days} ${days === 1n ? "day" : "days"} ${clock}`;
}

/** Returns the format of pandas for periods with a frequency like `M` or `W-SUN`. Periods count from 1970. */
export function formatOfPeriod(frequency: string): Format | undefined {
  const [unit, end = "SUN"] = frequency.replace(/^\d+/, "").split("-");
  // The second name of a unit is that of older releases of pandas.
  switch (unit) {
    case "Y":
    case "A":
      return (value) => String(1970n + value);
    case "Q":
      return (value) => formatPartOfYear(value, 4n, "Q");
    case "M":
      return (value) => formatPartOfYear(value, 12n, "-");
    case "W":
      return (value) => {
        // Week 1 of `W-SUN` ends on day 3.
        const last = value * 7n - 4n + BigInt(WEEKDAYS.indexOf(end));
        return `${formatDay(last - 6n)}/${formatDay(last)}`;
      };
    case "B":
      return (value) => {
        // Day 0 is three days after a Monday.
        const [weeks, days] = divide(value + 3n, 5n);
        return formatDay(weeks * 7n + days - 3n);
      };
    case "D":
      return formatDay;
    case "h":
    case "H":
      return (value) => formatSecond(value * 3600n).replace(/:00$/, "");
    case "min":
    case "T":
      return (value) => formatSecond(value * 60n).replace(/:00$/, "");
    case "s":
    case "S":
      return formatSecond;
    case "ms":
    case "L":
      return (value) => formatInstant(value, 3);
    case "us":
    case "U":
      return (value) => formatInstant(value, 6);
    case "ns":
    case "N":
      return (value) => formatInstant(value, 9);
    default:
      return undefined;
  }
}

function formatPartOfYear(value: bigint, parts: bigint, separator: string): string {
  const [years, part] = divide(value, parts);
  return `${1970n + years}${separator}${String(part + 1n).padStart(String(parts).length, "0")}`;
}

function formatInstant(value: bigint, digits: number): string {
  const [seconds, rest] = divide(value, 10n ** BigInt(digits));
  return formatSecond(seconds) + formatDecimal(rest, digits).slice(1);
}

const formatDay = (days: bigint) => formatSecond(days * DAY_SECONDS).replace(" 00:00:00", "");

function formatSecond(seconds: bigint): string {
  const date = new Date(Number(seconds) * 1000);
  return Number.isNaN(date.getTime()) ? "out of range" : date.toISOString().replace(".000Z", "").replace("T", " ");
}

/** Rounds down, so that the rest is never negative. */
function divide(value: bigint, divisor: bigint): [quotient: bigint, rest: bigint] {
  const rest = ((value % divisor) + divisor) % divisor;
  return [(value - rest) / divisor, rest];
}
