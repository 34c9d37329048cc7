import type { ReactNode } from "react";

/** A name on one line. Without enough room it loses its beginning, because files and versions differ at their end. */
export function FileName({ name }: { name: string }): ReactNode {
  return (
    <span className="cut cut-start" title={name}>
      <bdi>{name}</bdi>
    </span>
  );
}
