import type { ReactNode } from "react";
import { useQuery } from "@tanstack/react-query";
import { Link, useParams } from "wouter";
import { useRun } from "../../api/run";
import type { RunDetail } from "../../api/schema";
import { Card } from "../../parts/Card";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { formatShort } from "../../parts/Time";
import { formatBytes } from "../../parts/amounts";
import { readBundle } from "../../parts/diff/bundle";
import { useUrlValue } from "../../parts/url";
import { stepNamed } from "../step/place";
import "./code.css";

const DEFINITION = "(definition)";
/** The page shows at most this much of a file. */
const MAX_BYTES = 500_000;

/** Returns the files of a run by their paths. */
async function readFiles({ workflow, bundle: digest }: RunDetail) {
  return digest ? readBundle(digest, workflow) : new Map<string, Uint8Array>();
}

/** The files and the definition that a run was started with. */
export default function Code(): ReactNode {
  const { run: id = "" } = useParams();
  const [step] = useUrlValue("step");
  const [chosen, setChosen] = useUrlValue("file");
  const { run, definition, error } = useRun(id);
  const files = useQuery({
    queryKey: ["files", id],
    queryFn: () => readFiles(run!),
    enabled: run !== undefined,
    staleTime: "static",
  });
  const paths = [...(files.data?.keys() ?? [])].sort();
  // The step names its own file, or the module of its function.
  const program = JSON.stringify(definition && stepNamed(definition, step)) ?? "";
  const own = paths.find((path) => program.includes(path) || program.includes(`${path.replace(/\.py$/, "")}:`));
  const path = [...paths, DEFINITION].includes(chosen) ? chosen : (own ?? paths[0] ?? DEFINITION);
  const bytes = files.data?.get(path);
  const text = bytes ? new TextDecoder().decode(bytes.subarray(0, MAX_BYTES)) : JSON.stringify(definition, null, 2);
  return (
    <Page
      title="Code"
      className="code"
      crumbs={
        run && (
          <>
            <Link href="/workflows">Workflows</Link> / {run.workflow} /{" "}
            <Link href={`/runs/${id}`}>run of {formatShort(run.created_at)}</Link>
          </>
        )
      }
      info={typeof run?.version === "number" && <span className="soft">version {run.version} of the workflow</span>}
    >
      {error && <Problem error={error} />}
      {files.error !== null && <Problem error={files.error} />}
      {definition && files.isFetched && (
        <div className="columns">
          <Card title="Files">
            <ul>
              {[...paths, DEFINITION].map((it) => (
                <li key={it}>
                  <button type="button" aria-current={it === path || undefined} onClick={() => setChosen(it)}>
                    {it}
                  </button>
                </li>
              ))}
            </ul>
          </Card>
          <Card
            title={bytes ? path : "Definition"}
            actions={bytes && <span className="muted">{formatBytes(bytes.length)}</span>}
          >
            {text.includes("\0") ? (
              <p className="content muted">This is a binary file.</p>
            ) : (
              <pre key={path} tabIndex={0}>
                {text}
              </pre>
            )}
            {bytes && bytes.length > MAX_BYTES && <p className="content muted">The rest of the file is not shown.</p>}
          </Card>
        </div>
      )}
    </Page>
  );
}
