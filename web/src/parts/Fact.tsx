import type { ReactNode } from "react";

/** A line of a `dl` with the class `facts` or `figures`. */
export function Fact({ name, children }: { name: string; children: ReactNode }) {
  return (
    <div>
      <dt>{name}</dt>
      <dd>{children}</dd>
    </div>
  );
}
