import type { ReactNode } from "react";
import { Button } from "./Button";
import { formatCount } from "./amounts";

interface Props {
  label: string;
  /** From 1. */
  page: number;
  pages: number;
  onChange: (page: number) => void;
}

export function Pager({ label, page, pages, onChange }: Props): ReactNode {
  const button = (name: string, mark: string, to: number) => (
    <Button aria-label={name} title={name} disabled={to === page || to < 1 || to > pages} onClick={() => onChange(to)}>
      {mark}
    </Button>
  );
  return (
    <nav className="pager num" aria-label={label}>
      {button("First page", "«", 1)}
      {button("Previous page", "‹", page - 1)}
      <form action={(form) => onChange(Number(form.get("page")))}>
        <label>
          Page{" "}
          <input
            key={page}
            className="field"
            name="page"
            type="number"
            required
            min={1}
            max={pages}
            defaultValue={page}
          />{" "}
          of {formatCount(pages)}
        </label>
      </form>
      {button("Next page", "›", page + 1)}
      {button("Last page", "»", pages)}
    </nav>
  );
}
