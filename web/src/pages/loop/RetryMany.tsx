import { useState } from "react";
import { api } from "../../api/client";
import { useDefinition } from "../../api/definition";
import { useIterations } from "../../api/iterations";
import type { RunDetail } from "../../api/schema";
import { useCan } from "../../api/session";
import { Button } from "../../parts/Button";
import { Confirm } from "../../parts/Dialog";
import { toast } from "../../parts/Toast";
import { celName, whereItems } from "../../parts/cel";
import { formatCount } from "../../parts/amounts";
import { useOuterItems } from "./Outer";
import { forEachAround } from "./loops";

const UNSUCCESSFUL = "!(state in ['succeeded', 'memoized', 'skipped'])";

interface Props {
  run: RunDetail;
  step: string;
  /** Empty: all iterations. */
  where: string;
  within: string;
  look?: "primary";
}

/** Retries the iterations that match and did not succeed. Shows their number first. */
export function RetryMany({ run, step, where, within, look }: Props) {
  const [isOpen, setOpen] = useState(false);
  const path = { run: run.id, step };
  const scope = useScope(run.id, step, within);
  const mayRetry = useCan("author") && canRetry(run);
  // In nested loops, the server selects iterations of the outermost loop only.
  const isPossible = mayRetry && scope !== undefined && !(scope.isNested && where);
  const retried = where ? `(${where}) && ${UNSUCCESSFUL}` : UNSUCCESSFUL;
  const { data } = useIterations(run.id, step, { where: retried, within, count: true, limit: 1 }, isPossible);
  const retry = api.useMutation("post", "/v1/runs/{run}/retry", { onSuccess: () => setOpen(false) });
  if (!isPossible || !data || data.count === 0) return null;

  const count = typeof data.count === "number" ? formatCount(data.count) : "all";
  const noun = data.count === 1 ? "iteration" : "iterations";
  const send = () =>
    retry.mutate(
      { params: { path }, body: { where: where ? `${scope.condition} && (${where})` : scope.condition } },
      { onSuccess: () => toast(`Retrying ${count} ${noun}`) },
    );
  return (
    <>
      <Button look={look} onClick={() => setOpen(true)}>
        Retry {count}…
      </Button>
      {isOpen && (
        <Confirm
          title={`Retry ${count} ${noun}`}
          action={`Retry ${count}`}
          busy={retry.isPending}
          onConfirm={send}
          onClose={() => setOpen(false)}
        >
          <p>{where ? <code>{where}</code> : "All iterations that did not succeed."}</p>
          <p className="soft">
            {where
              ? "Other failures stay as they are. If the loop allows them, iterations that have never started run too."
              : "Iterations that have succeeded do not run again."}
          </p>
        </Confirm>
      )}
    </>
  );
}

export function canRetry({ finished_at, state }: RunDetail): boolean {
  return Boolean(finished_at) || state === "stuck";
}

/** Returns a condition that is true for all iterations on the page, and names their loop. Other loops of the run stay as they are. */
function useScope(run: string, step: string, within: string): { condition: string; isNested: boolean } | undefined {
  const { definition } = useDefinition(run);
  const loops = definition ? forEachAround(definition, step) : [];
  const isNested = loops.length > 1;
  const items = useOuterItems(run, step, isNested ? within : "");
  const names = loops[0]?.over.map(([name]) => name);
  if (!names?.[0] || (isNested && within && !items)) return undefined;
  const condition = items
    ? whereItems(Object.fromEntries(names.map((name) => [name, items[name]])))
    : `${celName(names[0])} != null`;
  return { condition, isNested };
}
