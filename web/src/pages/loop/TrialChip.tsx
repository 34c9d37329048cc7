import type { ReactNode } from "react";
import type { State } from "../../parts/states";

/** Like `StateChip`, for the states that only trials have. */
export function TrialChip({ status: { look, mark, label } }: { status: State }): ReactNode {
  return (
    <span className={`chip ${look}`}>
      <span aria-hidden>{mark}</span>
      {label}
    </span>
  );
}
