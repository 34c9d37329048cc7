import type { ReactNode } from "react";

interface Props {
  /** Names the menu for screen readers. */
  label: string;
  /** The values with their texts. A string is its own text. */
  options: (string | [value: string | number, text: ReactNode])[];
  value: string | number;
  onChange: (value: string) => void;
  isSmall?: boolean;
}

export function Select({ label, options, value, onChange, isSmall }: Props): ReactNode {
  const className = isSmall ? "field small" : "field";
  return (
    <select className={className} aria-label={label} value={value} onChange={(event) => onChange(event.target.value)}>
      {options.map((option) => {
        const [value, text] = typeof option === "string" ? [option, option] : option;
        return (
          <option key={value} value={value}>
            {text}
          </option>
        );
      })}
    </select>
  );
}
