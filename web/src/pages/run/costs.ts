import type { Hours, StepCost } from "../../api/schema";

export type Resource = keyof Hours;

const UNITS: Record<Resource, string> = { cpu: "cpu", mem_gib: "GiB", gpu: "GPU" };

export function sumOf(steps: StepCost[], resource: Resource): { reserved: number; unused: number } {
  const sum = (part: "reserved" | "unused") => steps.reduce((sum, step) => sum + step[part][resource], 0);
  return { reserved: sum("reserved"), unused: sum("unused") };
}

/** Formats a resource, multiplied by its time: `1.5 cpu·h`, `12 GiB·s`. */
export function formatHours(hours: number, resource: Resource): string {
  const [unit, factor] = hours >= 1 ? ["h", 1] : hours >= 1 / 60 ? ["min", 60] : ["s", 3600];
  const amount = hours * factor;
  const digits = amount < 10 ? { maximumSignificantDigits: 2 } : { maximumFractionDigits: 0 };
  return `${amount > 0 && amount < 0.01 ? "< 0.01" : amount.toLocaleString("en", digits)} ${UNITS[resource]}·${unit}`;
}

/** Formats a price without a currency, which Meson does not know. Small ones keep two digits. */
export function formatPrice(price: number): string {
  const isSmall = price > 0 && price < 0.1;
  return price.toLocaleString(
    "en",
    isSmall ? { maximumSignificantDigits: 2 } : { minimumFractionDigits: 2, maximumFractionDigits: 2 },
  );
}

export const formatShare = (share: number): string => `${Math.round(100 * share)}\u00a0%`;
