import { type FormEvent, type KeyboardEvent, type ReactNode, memo, useEffect, useRef, useState } from "react";
import { Button } from "../Button";
import { Problem } from "../Problem";
import { SearchField } from "../SearchField";
import { save } from "../save";
import { type LogId, logUrl, mergedOf } from "./read";
import { useFind } from "./useFind";
import { useLog } from "./useLog";
import { LINE_PX, useScroll } from "./useScroll";
import "./log.css";

const BLOCK_LINES = 100;
/** More is read when the end is this near. */
const MARGIN_PX = 400;
/** Lines in the colour of errors: with `ValueError`, but not with `0 errors`. */
const ERROR = /(error|exception|traceback|panicked|fatal|killed)\b/i;

interface Props extends LogId {
  /** Whether the process may still write. */
  live: boolean;
  /** Fields that select the log. */
  children?: ReactNode;
}

/** The output of an attempt. It stays fast for logs of any size, because it only keeps the part around the visible lines. */
export function Log({ task, stream, live, children }: Props) {
  const { shown, error, showStart, showEnd, showMatch, showMore, showEarlier } = useLog({ task, stream }, live);
  const [query, setQuery] = useState("");
  const view = useRef<HTMLDivElement>(null);
  const field = useRef<HTMLInputElement>(null);
  const { status, findLine } = useFind({ task, stream }, showMatch);

  const lines = shown.parts.flatMap((part) => part.lines).concat(shown.parts.at(-1)?.rest || []);
  const rememberPlace = useScroll(view, shown);

  const loadAround = () => {
    const { scrollTop, scrollHeight, clientHeight } = view.current!;
    if (scrollTop < MARGIN_PX) showEarlier();
    if (scrollTop + clientHeight > scrollHeight - MARGIN_PX && !shown.parts.at(-1)?.isLast) showMore();
  };
  // A part can have fewer lines than the screen.
  useEffect(loadAround, [shown]);

  const findNext = (event: FormEvent) => {
    event.preventDefault();
    if (query) void findLine({ text: query });
  };
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.key !== "f" || !(event.ctrlKey || event.metaKey)) return;
    event.preventDefault();
    field.current?.select();
  };

  const blocks = Array.from({ length: Math.ceil(lines.length / BLOCK_LINES) }, (_, i) => i * BLOCK_LINES);
  return (
    <div className="log" onKeyDown={onKeyDown}>
      <form className="bar" role="search" onSubmit={findNext}>
        {children}
        <SearchField ref={field} label="Find in the log" value={query} onChange={setQuery} />
        <span className="muted" role="status">
          {status}
        </span>
        <span className="jumps">
          <Button look="quiet" onClick={() => void findLine({ errors: true })}>
            First error
          </Button>
          <Button look="quiet" onClick={() => void showStart()}>
            Start
          </Button>
          <Button look="quiet" onClick={() => void showEnd()}>
            End
          </Button>
          {stream === "both" ? (
            <Button look="quiet" onClick={() => save(`${task}.log`, new Blob([mergedOf(task).bytes]))}>
              Download
            </Button>
          ) : (
            <a className="btn quiet" href={logUrl({ task, stream })} download={`${task}.${stream}.log`}>
              Download
            </a>
          )}
        </span>
      </form>
      {error !== undefined && <Problem error={error} />}
      <div
        ref={view}
        className="lines"
        tabIndex={0}
        role="log"
        aria-live="off"
        aria-label={`Log of ${task}, ${stream}`}
        onScroll={() => {
          rememberPlace();
          loadAround();
        }}
      >
        {shown.parts.length > 0 && lines.length === 0 && (
          <p className="muted">{live ? "No output yet" : "No output"}</p>
        )}
        {blocks.map((start) => (
          <Block
            key={start}
            number={shown.number && shown.number + start}
            text={lines.slice(start, start + BLOCK_LINES).join("\n")}
            query={query}
          />
        ))}
      </div>
    </div>
  );
}

function literal(text: string): RegExp {
  return new RegExp(text.replace(/[.*+?^${}()|[\]\\]/g, "\\$&"), "i");
}

interface BlockProps {
  /** The number of the first line. Unknown if the log was not read from its start. */
  number?: number;
  text: string;
  query: string;
}

/** The browser skips blocks that are not visible, because their height is known. */
const Block = memo(function Block({ number, text, query }: BlockProps) {
  const lines = text.split("\n");
  const pattern = query && literal(query);
  const look = (line: string) => (pattern && pattern.test(line) ? "hit" : ERROR.test(line) ? "error" : undefined);
  return (
    <div className="block" style={{ height: lines.length * LINE_PX }}>
      {number !== undefined && <span className="numbers">{lines.map((_, i) => number + i).join("\n")}</span>}
      <code>
        {lines.map((line, i) => (
          <span key={i} className={look(line)}>
            {line + "\n"}
          </span>
        ))}
      </code>
    </div>
  );
});
