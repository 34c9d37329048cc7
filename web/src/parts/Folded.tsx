import { type ReactNode, useState } from "react";

interface Props {
  title?: ReactNode;
  /** Applies until the user clicks. */
  startsOpen?: boolean;
  children: ReactNode;
}

/** A part of a card that renders its content only while it is open. */
export function Folded({ title = "Internals", startsOpen = false, children }: Props): ReactNode {
  const [isOpen, setOpen] = useState(startsOpen);
  return (
    <details className="folded" open={isOpen} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
      <summary>{title}</summary>
      {isOpen && children}
    </details>
  );
}
