import { Link } from "wouter";
import { api } from "../../api/client";
import type { Definition, Difference } from "../../api/schema";
import { Card } from "../../parts/Card";
import { Fact } from "../../parts/Fact";
import { Folded } from "../../parts/Folded";
import { Time } from "../../parts/Time";
import { isInherited, isInternalFile, isInternalInput, pathsOf, runsInPlace } from "../../parts/internals";
import { stepNamed } from "../step/place";

/** How a failed run differs from the last one that succeeded. */
export function Changes({ run, definition }: { run: string; definition?: Definition }) {
  const { data } = api.useQuery("get", "/v1/runs/{run}/changes", { params: { path: { run } } });
  if (!data) return null;
  const { since } = data;
  const changes = data.changes.map((change) => withPath(change, definition));
  const [own, internal] = [changes.filter((it) => !isInternal(it)), changes.filter(isInternal)];
  const isInPlace = definition && runsInPlace(definition);
  return (
    <Card
      title="What changed since it last worked?"
      actions={
        since && (
          <Link href={`/compare?runs=${since.id},${run}`} className="muted ref">
            Compare with the run <Time at={since.created_at} />
          </Link>
        )
      }
    >
      <div className="content changes">
        {!since && <p className="muted">No earlier run succeeded.</p>}
        {own.length > 0 && <List changes={own} />}
        {since && isInPlace && <p className="muted">The run was in place, so its files may have changed too.</p>}
        {since && !isInPlace && changes.length === 0 && (
          <p className="muted">Nothing: the same definition, files, parameters and inputs.</p>
        )}
        {internal.length > 0 && (
          <Folded>
            <List changes={internal} />
          </Folded>
        )}
      </div>
    </Card>
  );
}

function List({ changes }: { changes: Difference[] }) {
  return (
    <dl className="facts">
      {changes.map(({ kind, name, step, before, after, text }) => (
        <Fact key={text} name={step ? `${step}: ${kind}` : kind}>
          {name}{" "}
          {kind === "file" ? (
            <span className="muted">{!before ? "added" : after ? "changed" : "removed"}</span>
          ) : (
            <>
              <del>{before ?? "none"}</del> → <ins>{after ?? "none"}</ins>
            </>
          )}
        </Fact>
      ))}
    </dl>
  );
}

/** Shows the data of a script as the file or folder that the user has named. */
function withPath(change: Difference, definition?: Definition): Difference {
  const step = definition && change.step ? stepNamed(definition, change.step) : undefined;
  const path = pathsOf(step).get(change.name.replace(/^inputs\./, ""));
  return path ? { ...change, kind: "file", name: path } : change;
}

function isInternal({ kind, name }: Difference): boolean {
  if (kind === "file") return isInternalFile(name);
  if (kind === "input") return isInherited(name);
  const [group = "", field = ""] = name.split(".");
  if (kind !== "setting") return false;
  return group === "inputs" ? isInternalInput(field) : ["options", "workdir", "dynamic"].includes(group);
}
