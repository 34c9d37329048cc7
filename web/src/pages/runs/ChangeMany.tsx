import { useMutation, useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { client, problemOf, readPages } from "../../api/client";
import { Confirm } from "../../parts/Dialog";
import { Problem } from "../../parts/Problem";
import { toast } from "../../parts/Toast";
import { CHANGES, type Change } from "./changes";
import { formatPlural } from "../../parts/amounts";

const PAGE = 500;
const PARALLEL = 8;

/** Finds all runs that match a filter and are in one of the states. */
async function findRuns(where: string, states: string[], signal: AbortSignal): Promise<string[]> {
  const query = { where, state: states.join(","), limit: PAGE, partial: false };
  const runs = await readPages((after) => client.GET("/v1/runs", { params: { query: { ...query, after } }, signal }));
  return runs.map((run) => run.id);
}

/** Changes the runs one after the other, a few at the same time. Returns the errors. */
async function changeRuns(runs: string[], change: Change): Promise<unknown[]> {
  const rest = [...runs];
  const errors: unknown[] = [];
  const work = async () => {
    for (let run = rest.pop(); run; run = rest.pop()) {
      const { error } = await change.send(run);
      if (error) errors.push(error);
    }
  };
  await Promise.all(Array.from({ length: PARALLEL }, work));
  return errors;
}

/** Changes all runs that match the filter. The number of runs is known before. */
export function ChangeMany({ where, onClose }: { where: string; onClose: () => void }) {
  const [change, setChange] = useState(CHANGES[0]!);
  const found = useQuery({
    queryKey: ["runs to change", where, change.verb],
    queryFn: ({ signal }) => findRuns(where, change.states, signal),
    gcTime: 0,
  });
  const count = found.data?.length ?? 0;
  const runs = formatPlural(count, "run");
  const { mutate, isPending } = useMutation({
    mutationFn: () => changeRuns(found.data ?? [], change),
    onSuccess: (errors) => {
      onClose();
      if (errors.length === 0) toast(`${runs} ${change.done}`);
      else
        toast({
          ...problemOf(errors[0]),
          message: `${errors.length} of ${runs} not ${change.done}: ${problemOf(errors[0]).message}`,
        });
    },
  });
  return (
    <Confirm
      title="Change all runs that match"
      action={found.data ? `${change.verb} ${runs}` : "Counting…"}
      danger={change.danger}
      busy={isPending || count === 0}
      onConfirm={mutate}
      onClose={onClose}
    >
      <div className="form">
        <p>{where ? <code>{where}</code> : "No filter: all runs"}</p>
        <fieldset className="options">
          <legend className="hidden">Change</legend>
          {CHANGES.map((choice) => (
            <label key={choice.verb}>
              <input type="radio" name="change" checked={choice === change} onChange={() => setChange(choice)} />
              <b>{choice.verb}</b> <span className="muted">runs that are {choice.states.join(", ")}</span>
            </label>
          ))}
        </fieldset>
        {found.error && <Problem error={found.error} />}
      </div>
    </Confirm>
  );
}
