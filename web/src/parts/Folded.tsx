import { type ReactNode, useState } from "react";

/** A part of a card that renders its content only while it is open. */
export function Folded({ children }: { children: ReactNode }): ReactNode {
  const [isOpen, setOpen] = useState(false);
  return (
    <details className="folded" open={isOpen} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
      <summary>Internals</summary>
      {isOpen && children}
    </details>
  );
}
