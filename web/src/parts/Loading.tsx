import type { ReactNode } from "react";

/** Stands in for content that has not arrived. It appears after a delay, so that a fast page does not flicker. */
export function Loading(): ReactNode {
  return (
    <span role="status" className="loading">
      Loading…
    </span>
  );
}
