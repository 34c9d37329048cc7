import type { ReactNode } from "react";
import { useSearchParams } from "wouter";
import { Card } from "../../../parts/Card";
import { Loading } from "../../../parts/Loading";
import { Pager } from "../../../parts/Pager";
import { Problem } from "../../../parts/Problem";
import { Duration } from "../../../parts/Time";
import { formatCount } from "../../../parts/amounts";
import { durationMs } from "../../../parts/durations";
import { countCalls } from "../../../parts/dynamic";
import { stateOf, stepState } from "../../../parts/states";
import { useUrlValue } from "../../../parts/url";
import { hasEnded, statusOf } from "../../loop/trials";
import { stepNamed } from "../../step/place";
import type { AnswerProps } from "../answer/subjects";
import { errorLine, formatArguments, formatResult } from "./format";
import { keyOf } from "./order";
import { type CallRow, PAGE_CALLS, useCalls } from "./useCalls";
import "./calls.css";

/** The calls of a dynamic run in their order, a page at a time. */
export default function Calls({ run, definition, onOpen }: AnswerProps): ReactNode {
  const [filter, setFilter] = useUrlValue("calls");
  const onlyFailed = filter === "failed";
  const [page, setPage] = useUrlValue(onlyFailed ? "failed-page" : "page");
  const wanted = Math.max(parseInt(page) || 1, 1);
  const { data, error, isPlaceholderData } = useCalls(run.id, wanted, onlyFailed);
  const failed = countCalls(run.steps, "failed");
  const total = data?.isComplete ? data.known : Math.max(data?.known ?? 0, countCalls(run.steps, "total"));
  const actions = (
    <>
      {isPlaceholderData && <Loading />}
      {(failed > 0 || onlyFailed) && (
        <label className="soft">
          <input type="checkbox" checked={onlyFailed} onChange={() => setFilter(onlyFailed ? "" : "failed")} />
          Only failed calls
        </label>
      )}
    </>
  );
  return (
    <Card title="Calls" className="calls" actions={actions}>
      {error ? <Problem error={error} /> : !data && <Loading />}
      {data?.rows.length === 0 && <p className="content muted">No call has {onlyFailed ? "failed" : "started"}.</p>}
      {data && data.rows.length > 0 && (
        <table aria-label="Calls" aria-busy={isPlaceholderData}>
          <thead>
            <tr>
              {["No.", "Call", "Result", "Duration"].map((head) => (
                <th key={head} scope="col">
                  {head}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {data.rows.map((call) => (
              <Row
                key={keyOf(call)}
                run={run}
                definition={definition}
                call={call}
                onOpen={() => onOpen(call.step, call.iteration)}
              />
            ))}
          </tbody>
        </table>
      )}
      {data && total > PAGE_CALLS && (
        <Pager
          label="Pages of calls"
          page={isPlaceholderData ? wanted : data.page}
          pages={Math.ceil(total / PAGE_CALLS)}
          onChange={(to) => setPage(String(to))}
        />
      )}
    </Card>
  );
}

interface RowProps extends Pick<AnswerProps, "run" | "definition"> {
  call: CallRow;
  onOpen: () => void;
}

function Row({ run, definition, call, onOpen }: RowProps) {
  const [params] = useSearchParams();
  const { view } = call;
  const step = run.steps.find(({ name }) => name === call.step);
  const { look, mark, label } =
    view && step
      ? statusOf({ ...view, state: stepState({ ...view, program: step.program }) }, hasEnded(run, step))
      : stateOf("waiting");
  const given = formatArguments(view?.items ?? {}, stepNamed(definition, call.step));
  const ms = view?.started_at && view.finished_at ? durationMs(view) : Infinity;
  const outcome = view && (look === "failed" ? errorLine(view.error ?? "") : formatResult(view));
  const isOpen = params.get("step") === call.step && params.get("iteration") === call.iteration;
  return (
    <tr>
      <td className="num muted">{formatCount(call.number)}</td>
      <td>
        <button
          type="button"
          className="cover link"
          title={`(${given}) → ${outcome || label}`}
          aria-current={isOpen || undefined}
          onClick={onOpen}
        >
          <code>
            <b>{step?.title ?? call.step}</b>({given})
          </code>
        </button>
      </td>
      <td>
        <span className={`mark ${look}`} role="img" aria-label={label}>
          {mark}
        </span>
        {outcome ? <code className={look === "failed" ? "error" : undefined}>{outcome}</code> : label}
      </td>
      <td className="soft num">
        {look === "cached" ? (
          label
        ) : ms < 1000 ? (
          `${ms} ms`
        ) : (
          <Duration from={view?.started_at} to={view?.finished_at ?? run.finished_at} />
        )}
      </td>
    </tr>
  );
}
