import type { ReactNode } from "react";
import { useQuery } from "@tanstack/react-query";
import { useParams } from "wouter";
import { useRun } from "../../api/run";
import { Card } from "../../parts/Card";
import { Folded } from "../../parts/Folded";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { RunCrumbs } from "../../parts/RunCrumbs";
import { formatBytes } from "../../parts/amounts";
import { readBundle } from "../../parts/diff/bundle";
import { describeDefinition } from "../../parts/diff/definition";
import { isInternalFile, runsInPlace } from "../../parts/internals";
import { useUrlValue } from "../../parts/url";
import { stepNamed } from "../step/place";
import { FileView } from "./FileView";
import { Paths } from "./Paths";
import "./code.css";

const DEFINITION = "(definition)";

/** The files and the definition that a run was started with. */
export default function Code(): ReactNode {
  const { run: id = "" } = useParams();
  const [step] = useUrlValue("step");
  const [chosen, setChosen] = useUrlValue("file");
  const { run, definition, error } = useRun(id);
  const files = useQuery({
    queryKey: ["files", id],
    queryFn: ({ signal }) => readBundle(run!.bundle, { run: id }, signal),
    enabled: run !== undefined,
    staleTime: "static",
  });
  const all = [...(files.data?.keys() ?? [])].sort();
  const paths = all.filter((it) => !isInternalFile(it));
  // The step names its own file, or the module of its function.
  const program = JSON.stringify(definition && (stepNamed(definition, step) ?? definition.nodes)) ?? "";
  const own = paths.find((path) => program.includes(path) || program.includes(`${path.replace(/\.py$/, "")}:`));
  const path = [...all, DEFINITION].includes(chosen) ? chosen : (own ?? paths[0] ?? DEFINITION);
  const bytes = files.data?.get(path);
  return (
    <Page
      title="Code"
      className="code"
      crumbs={run && <RunCrumbs run={run} href={`/runs/${id}`} />}
      info={typeof run?.version === "number" && <span className="soft">version {run.version} of the workflow</span>}
    >
      {error && <Problem error={error} />}
      {files.error !== null && <Problem error={files.error} />}
      {definition && runsInPlace(definition) && (
        <p className="note waiting">
          This run is in place. Meson stores its files only with <code>--keep-code</code>, and does not see later edits.
        </p>
      )}
      {definition && files.isFetched && (
        <div className="columns">
          <Paths paths={[...all, DEFINITION]} open={path} onOpen={setChosen} />
          <Card
            title={bytes ? path : "Definition"}
            actions={bytes && <span className="muted">{formatBytes(bytes.length)}</span>}
          >
            {bytes ? (
              <FileView key={path} source={id} path={path} bytes={bytes} />
            ) : (
              <>
                <pre className="file" tabIndex={0}>
                  {describeDefinition(definition)}
                </pre>
                <Folded>
                  <pre className="file" tabIndex={0}>
                    {JSON.stringify(definition, null, 2)}
                  </pre>
                </Folded>
              </>
            )}
          </Card>
        </div>
      )}
    </Page>
  );
}
