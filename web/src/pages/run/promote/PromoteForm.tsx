import { useMutation, useQueryClient } from "@tanstack/react-query";
import { type ReactNode, useId, useState } from "react";
import { useLocation } from "wouter";
import { api, client, errorOf } from "../../../api/client";
import type { RunDetail } from "../../../api/schema";
import { Command } from "../../../parts/Command";
import { Confirm } from "../../../parts/Dialog";
import { Problem } from "../../../parts/Problem";
import { toast } from "../../../parts/Toast";
import type { StoredFile } from "../../../parts/values";
import type { Promoted } from "./promoted";
import { type Result, commandFor, versionOf } from "./results";

/** The server checks this too, but only after the version is registered. */
const ALIAS = /^([A-Za-z_][\w-]{0,63})@[A-Za-z_][\w-]{0,63}$/;

/** Registers a file as a version, and lets the alias name it. Returns the page of the version. */
async function promote(run: RunDetail, alias: string, { step, execution }: Result, file: StoredFile): Promise<string> {
  const name = ALIAS.exec(alias)?.[1];
  if (!name) throw new Error(`cannot promote the result: "${alias}" is not an alias; write it like model@champion`);
  const [id, owner] = [versionOf(run.id, file), run.owner];
  const task = [run.id, step.name, execution.iteration, execution.attempts || 1].filter(Boolean).join(".");
  const registered = await client.PUT("/v1/artifacts/{name}/{id}", {
    params: { path: { name, id } },
    body: { digest: file.digest, directory: file.directory ?? false, file: file.name, owner, task },
  });
  if (registered.error) throw errorOf(registered.error);
  const set = await client.PUT("/v1/aliases/{alias}", { params: { path: { alias } }, body: { id, owner } });
  if (set.error) throw errorOf(set.error);
  return `/artifacts/${name}?version=${id}`;
}

/** Lets the alias name the version that the run has promoted. Returns the page of the version. */
async function promoteAgain({ id, owner }: RunDetail, alias: string): Promise<string> {
  const { data, error } = await client.PUT("/v1/aliases/{alias}", { params: { path: { alias } }, body: { id, owner } });
  if (error) throw errorOf(error);
  return `/artifacts/${alias.split("@")[0]}?${new URLSearchParams({ version: data.id })}`;
}

interface Props {
  run: RunDetail;
  /** At least one. */
  results: (Promoted | Result)[];
  onClose: () => void;
}

export function PromoteForm({ run, results, onClose }: Props): ReactNode {
  const [result, setResult] = useState(results[0]!);
  const [alias, setAlias] = useState("alias" in result ? result.alias : `${run.workflow}@champion`);
  const [, navigate] = useLocation();
  const list = useId();
  const queries = useQueryClient();
  const aliases = api.useQuery("get", "/v1/aliases").data?.filter(({ owner }) => owner === run.owner);
  const present = aliases?.find((it) => it.alias === alias)?.history[0]?.id;
  const { mutate, reset, error, isPending } = useMutation({
    mutationFn: () => ("alias" in result ? promoteAgain(run, alias) : promote(run, alias, result, result.file!)),
    meta: { showsErrors: true },
    onSuccess: async (page) => {
      await queries.invalidateQueries({ queryKey: ["get", "/v1/aliases"] });
      toast(`${alias} now names ${result.label}`);
      navigate(page);
    },
  });
  const isValue = !("alias" in result) && !result.file;
  const isLive = "alias" in result && present !== undefined && present === result.id;
  const choose = (chosen: Promoted | Result): void => {
    setResult(chosen);
    if ("alias" in chosen) setAlias(chosen.alias);
  };
  return (
    <Confirm
      title="Promote a result"
      action={isValue || isLive ? undefined : "Promote"}
      busy={isPending}
      onConfirm={() => !isValue && !isLive && mutate()}
      onClose={onClose}
    >
      <div className="form" onChange={() => reset()}>
        <label>
          Result
          <select
            className="field"
            value={result.label}
            onChange={({ target }) => choose(results[target.selectedIndex]!)}
          >
            {results.map(({ label }) => (
              <option key={label}>{label}</option>
            ))}
          </select>
        </label>
        <label>
          Alias
          <input
            className="field"
            autoFocus
            required
            autoComplete="off"
            list={list}
            value={alias}
            onChange={({ target }) => setAlias(target.value.trim())}
          />
        </label>
        <datalist id={list}>
          {aliases?.map(({ alias }) => (
            <option key={alias} value={alias} />
          ))}
        </datalist>
        {isLive && (
          <p className="soft">
            The alias already names this version, <code>{present}</code>.
          </p>
        )}
        <p className="soft" hidden={isLive}>
          {present && (
            <>
              This result replaces <code>{present}</code>.{" "}
            </>
          )}
          Later steps get this version, and workflows with a trigger on the alias start.
        </p>
        {isValue && (
          <>
            <p>Python must store this result together with its code. Promote it in your terminal:</p>
            <Command text={commandFor(run.id, alias, result)} />
          </>
        )}
        {error && <Problem error={error} />}
      </div>
    </Confirm>
  );
}
