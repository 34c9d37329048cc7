import type { ReactNode } from "react";

export interface Options {
  force: boolean;
  trigger: boolean;
}

export const NO_OPTIONS: Options = { force: false, trigger: false };

interface Props {
  value: Options;
  onChange: (value: Options) => void;
  /** Only the repeat of a registered run can start other workflows again. */
  hasTrigger: boolean;
}

/** The options that a run, a repeat and a backfill have in common. */
export function StartOptions({ value, onChange, hasTrigger }: Props): ReactNode {
  const option = (name: keyof Options, label: string): ReactNode => (
    <label>
      <input
        type="checkbox"
        checked={value[name]}
        onChange={({ target }) => onChange({ ...value, [name]: target.checked })}
      />
      {label}
    </label>
  );
  return (
    <div className="options soft">
      {option("force", "Run all steps, and reuse nothing")}
      {hasTrigger && option("trigger", "Start the workflows that follow, even after an earlier success")}
    </div>
  );
}
