import type { ReactNode } from "react";
import { Button } from "../../../parts/Button";
import { dateOf } from "../../../parts/zoned";
import { type Period, hasEnded, shift } from "./period";

interface Props {
  period: Period;
  zone: string;
  onChange: (period: Period) => void;
}

/** Pages through the periods of a schedule, or takes any two dates. */
export function PeriodChoice({ period, zone, onChange }: Props): ReactNode {
  const field = (name: keyof Period, label: string): ReactNode => (
    <input
      key={period[name]}
      className="field small"
      type="date"
      name={name}
      aria-label={label}
      required
      min="1970-01-01"
      max="9999-12-31"
      defaultValue={dateOf(period[name])}
    />
  );
  return (
    <form
      className="period"
      action={(form) => onChange({ from: form.get("from") as string, to: form.get("to") as string })}
    >
      <Button onClick={() => onChange(shift(period, -1))}>Earlier</Button>
      <Button disabled={!hasEnded(period, zone, Date.now())} onClick={() => onChange(shift(period, 1))}>
        Later
      </Button>
      {field("from", "Show days from")}
      {field("to", "Show days until")}
      <Button type="submit">Show</Button>
    </form>
  );
}
