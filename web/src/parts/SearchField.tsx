import type { ComponentProps, ReactNode } from "react";

interface Props extends Omit<ComponentProps<"input">, "onChange"> {
  /** Names the field for screen readers. It is also the default placeholder. */
  label: string;
  onChange: (text: string) => void;
}

export function SearchField({ label, onChange, ...rest }: Props): ReactNode {
  return (
    <input
      type="search"
      className="search"
      placeholder={label}
      aria-label={label}
      onChange={(event) => onChange(event.target.value)}
      {...rest}
    />
  );
}
