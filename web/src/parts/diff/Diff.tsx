import { useMemo, useState } from "react";
import { Button } from "../Button";
import { formatCount } from "../amounts";
import { type Line, diffLines } from "./lines";
import "./diff.css";

/** Later changes need a click. */
const FIRST_CHANGES = 10;
const MAX_LINES = 2000;

/** A text in two versions. `undefined`: this version does not have it. */
export interface Change {
  name: string;
  before?: string;
  after?: string;
  /** Shown instead of the lines. */
  note?: string;
}

/** Shows the changed lines of some texts. */
export function Diff({ changes }: { changes: Change[] }) {
  return changes.map((change, i) => <OneDiff key={change.name} {...change} startsOpen={i < FIRST_CHANGES} />);
}

function OneDiff({ name, before, after, note, startsOpen }: Change & { startsOpen: boolean }) {
  const [isOpen, setOpen] = useState(startsOpen);
  return (
    <section className="diff">
      <h3>
        {name}
        {before === undefined && " (new)"}
        {after === undefined && " (removed)"}
      </h3>
      {note ? (
        <p className="soft">{note}</p>
      ) : isOpen ? (
        <Lines name={name} before={before} after={after} />
      ) : (
        <p>
          <Button onClick={() => setOpen(true)}>
            Show the changes <span className="hidden">of {name}</span>
          </Button>
        </p>
      )}
    </section>
  );
}

function Lines({ name, before, after }: Change) {
  const groups = useMemo(() => diffLines(before, after), [before, after]);
  const shown: Line[][] = [];
  let room = MAX_LINES;
  for (const lines of groups) {
    if (room > 0) shown.push(lines.slice(0, room));
    room -= lines.length;
  }
  return (
    <>
      <div className="lines" tabIndex={0} role="region" aria-label={`Changes of ${name}`}>
        {shown.map((lines, i) => (
          <pre key={i}>
            {lines.map(({ mark, text, number }) => (
              <span key={`${mark}${number}`} className={{ "+": "added", "-": "removed", " ": "" }[mark]}>
                <span className="muted" aria-hidden>
                  {String(number).padStart(4)}
                </span>{" "}
                {mark} {text}
                {"\n"}
              </span>
            ))}
          </pre>
        ))}
      </div>
      {room < 0 && <p className="soft">{formatCount(-room)} more lines are not shown.</p>}
    </>
  );
}
