import type { ReactNode } from "react";
import { Card } from "../../parts/Card";
import { Folded } from "../../parts/Folded";
import { isInternalFile } from "../../parts/internals";

interface Props {
  paths: string[];
  /** The path of the file on the page. */
  open: string | undefined;
  onOpen: (path: string) => void;
}

/** The list of files. Internals are folded. */
export function Paths({ paths, open, onOpen }: Props): ReactNode {
  const internal = paths.filter(isInternalFile);
  const list = (shown: string[]): ReactNode => (
    <ul className="paths">
      {shown.map((it) => (
        <li key={it}>
          <button type="button" aria-current={it === open || undefined} onClick={() => onOpen(it)}>
            {it}
          </button>
        </li>
      ))}
    </ul>
  );
  return (
    <Card title="Files">
      {list(paths.filter((it) => !isInternalFile(it)))}
      {internal.length > 0 && <Folded>{list(internal)}</Folded>}
    </Card>
  );
}
