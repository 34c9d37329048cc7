import { useQueryClient } from "@tanstack/react-query";
import { type ReactNode, useId, useState } from "react";
import { Link } from "wouter";
import { api } from "../../api/client";
import type { AliasVersion, AliasView, ArtifactView } from "../../api/schema";
import { useCan } from "../../api/session";
import { Button } from "../../parts/Button";
import { Card } from "../../parts/Card";
import { Confirm } from "../../parts/Dialog";
import { FileName } from "../../parts/FileName";
import { Problem } from "../../parts/Problem";
import { Time } from "../../parts/Time";
import { toast } from "../../parts/Toast";
import { parseTask, workflowOf } from "../../parts/ids";
import { useAliases } from "./useAliases";
import "./aliases.css";

const PATH = "/v1/aliases/{alias}";
/** The dialogs show errors themselves. */
const META = { showsErrors: true };

type Question =
  | { kind: "set" }
  | { kind: "back" | "restore"; alias: AliasView; to: AliasVersion }
  | { kind: "delete"; alias: AliasView };

interface Props {
  /** The version on the page. */
  artifact: ArtifactView;
  onSelect: (version: Pick<ArtifactView, "id" | "digest">) => void;
}

/** The aliases of an artifact with their histories. Authors can set, move back and delete them. */
export function Aliases({ artifact, onSelect }: Props): ReactNode {
  const [question, setQuestion] = useState<Question>();
  const mayChange = useCan("author");
  const { data, error } = useAliases();
  const aliases = data?.filter(
    ({ alias, owner }) => alias.startsWith(`${artifact.name}@`) && owner === (artifact.owner ?? owner),
  );
  const onClose = () => setQuestion(undefined);
  if (aliases?.length === 0 && !mayChange) return null;
  return (
    <Card
      title="Aliases"
      className="aliases"
      actions={mayChange && <Button onClick={() => setQuestion({ kind: "set" })}>Set an alias…</Button>}
    >
      {error && <Problem error={error} />}
      {aliases?.length === 0 && (
        <p className="content muted">
          An alias like <code>{artifact.name}@champion</code> names one version for steps and triggers, and keeps it
          from deletion.
        </p>
      )}
      {aliases?.map((alias) => (
        <Alias key={alias.alias} {...{ alias, artifact, onSelect }} onAsk={mayChange ? setQuestion : undefined} />
      ))}
      {question?.kind === "set" && <SetAlias artifact={artifact} aliases={aliases ?? []} onClose={onClose} />}
      {(question?.kind === "back" || question?.kind === "restore") && <MoveBack {...question} onClose={onClose} />}
      {question?.kind === "delete" && <Delete alias={question.alias} onClose={onClose} />}
    </Card>
  );
}

function Alias({ alias, artifact, onSelect, onAsk }: Props & { alias: AliasView; onAsk?: (it: Question) => void }) {
  const [showsHistory, setShowsHistory] = useState(false);
  const [present, ...earlier] = alias.history;
  const previous = alias.history[alias.previous ?? -1];
  if (!present) return null;
  const version = (version: AliasVersion) => (
    <div className="version">
      <button
        type="button"
        className="link ref cut"
        aria-current={version.id === artifact.id || undefined}
        onClick={() => onSelect(version)}
      >
        <FileName name={version.id} />
      </button>
      <span className="muted">
        set <Time at={version.at} /> <Setter by={version.by} />
      </span>
    </div>
  );
  return (
    <section aria-label={alias.alias}>
      <div className="name">
        <b className="cut">{alias.alias}</b>
        {present.id === artifact.id && <span className="chip succeeded">this version</span>}
      </div>
      {version(present)}
      <div className="buttons">
        {earlier.length > 0 && (
          <Button look="quiet" aria-expanded={showsHistory} onClick={() => setShowsHistory(!showsHistory)}>
            History ({earlier.length})
          </Button>
        )}
        {onAsk && previous && (
          <Button look="quiet" onClick={() => onAsk({ kind: "back", alias, to: previous })}>
            Go back…
          </Button>
        )}
        {onAsk && (
          <Button look="quiet" onClick={() => onAsk({ kind: "delete", alias })}>
            Delete…
          </Button>
        )}
      </div>
      {showsHistory && (
        <ol aria-label={`Earlier versions of ${alias.alias}`}>
          {earlier.map((to) => (
            <li key={to.at + to.id}>
              {version(to)}
              {onAsk && to.id !== present.id && (
                <Button aria-label={`Restore ${to.id}…`} onClick={() => onAsk({ kind: "restore", alias, to })}>
                  Restore…
                </Button>
              )}
            </li>
          ))}
        </ol>
      )}
    </section>
  );
}

function Setter({ by }: { by: string }) {
  const task = parseTask(by);
  if (!task) return by && `by ${by}`;
  return (
    <>
      by{" "}
      <Link href={`/runs/${task.run}?step=${task.step}`} className="ref">
        {task.step} of {workflowOf(task.run)}
      </Link>
    </>
  );
}

/** Returns the options of a change: after its success, the page shows the new aliases, and the dialog closes. */
function useChange(message: string, onClose: () => void) {
  const queries = useQueryClient();
  const onSuccess = async () => {
    // The first alias of a version stores its record.
    void queries.invalidateQueries({ queryKey: ["get", "/v1/artifacts/{name}/{id}/record"] });
    await queries.invalidateQueries({ queryKey: ["get", "/v1/aliases"] });
    toast(message);
    onClose();
  };
  return { meta: META, onSuccess };
}

const TRIGGERS = "Later steps get this version, and workflows with a trigger on the alias start.";

interface SetProps {
  artifact: ArtifactView;
  aliases: AliasView[];
  onClose: () => void;
}

function SetAlias({ artifact: { name, id, owner, digest }, aliases, onClose }: SetProps) {
  const names = aliases.map(({ alias }) => alias.slice(name.length + 1));
  const [text, setText] = useState(aliases.length === 0 ? "champion" : "");
  const list = useId();
  const alias = `${name}@${text.trim().replace(`${name}@`, "").replace(/^@/, "")}`;
  const set = api.useMutation("put", PATH, useChange(`${alias} is now ${id}`, onClose));
  const present = aliases.find((it) => it.alias === alias)?.history[0]?.id;
  return (
    <Confirm
      title="Set an alias"
      action={present && present !== id ? "Move the alias" : "Set the alias"}
      busy={set.isPending}
      onConfirm={() => set.mutate({ params: { path: { alias }, query: { digest } }, body: { id, owner } })}
      onClose={onClose}
    >
      <div className="form alias-form">
        <label>
          Name after {name}@
          <input
            className="field"
            autoFocus
            required
            autoComplete="off"
            list={list}
            placeholder={names[0] ?? "champion"}
            value={text}
            onChange={(event) => (setText(event.target.value), set.reset())}
          />
        </label>
        <datalist id={list}>
          {names.map((name) => (
            <option key={name} value={name} />
          ))}
        </datalist>
        <p>
          {present === id ? "The alias already names " : "The alias will name "}
          <code>{id}</code>
          {present && present !== id && (
            <>
              {" "}
              instead of <code>{present}</code>
            </>
          )}
          . {present !== id && TRIGGERS}
        </p>
        {set.error && <Problem error={set.error} />}
      </div>
    </Confirm>
  );
}

/** After a step `back`, the next one leads further into the history. A `restore` is a new move. */
function MoveBack({
  kind,
  alias: { alias, owner },
  to,
  onClose,
}: {
  kind: "back" | "restore";
  alias: AliasView;
  to: AliasVersion;
  onClose: () => void;
}) {
  const set = api.useMutation("put", PATH, useChange(`${alias} is now ${to.id}`, onClose));
  return (
    <Confirm
      title={`Move ${alias} back`}
      action="Move the alias back"
      busy={set.isPending}
      onConfirm={() =>
        set.mutate({
          params: { path: { alias }, query: { digest: to.digest, back: kind === "back" } },
          body: { id: to.id, owner },
        })
      }
      onClose={onClose}
    >
      <div className="form alias-form">
        <p>
          The alias will name <code>{to.id}</code> again. {TRIGGERS}
        </p>
        {set.error && <Problem error={set.error} />}
      </div>
    </Confirm>
  );
}

function Delete({ alias: { alias, owner }, onClose }: { alias: AliasView; onClose: () => void }) {
  const remove = api.useMutation("delete", PATH, useChange(`${alias} is deleted`, onClose));
  return (
    <Confirm
      title={`Delete ${alias}`}
      action="Delete the alias"
      danger
      busy={remove.isPending}
      onConfirm={() => remove.mutate({ params: { path: { alias }, query: { owner } } })}
      onClose={onClose}
    >
      <div className="form alias-form">
        <p>
          This also deletes its history. Steps that read the alias get no version. Its versions stay until their
          retention ends.
        </p>
        {remove.error && <Problem error={remove.error} />}
      </div>
    </Confirm>
  );
}
