import { useQuery } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { Card } from "../../parts/Card";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { formatBytes } from "../../parts/amounts";
import { workflowOf } from "../../parts/ids";
import { useUrlValue } from "../../parts/url";
import { downloadName, storedUrl } from "../../parts/values";
import { ContentView } from "./ContentView";
import { sizeOf } from "./source";

/** A file that a step has returned. Unlike an artifact in `produces`, it has no id and no versions. */
export function ReturnedFile({ name, digest }: { name: string; digest: string }): ReactNode {
  const [run] = useUrlValue("run");
  const [folder] = useUrlValue("folder");
  const url = storedUrl(digest);
  const { data: bytes, error } = useQuery({
    queryKey: ["size", digest],
    queryFn: ({ signal }) => sizeOf(url, signal),
    staleTime: "static",
  });
  const source = bytes === undefined ? undefined : { url, digest, name, start: 0, bytes, directory: folder !== "" };
  return (
    <Page
      title={name}
      crumbs={
        <>
          <Link href="/runs">Runs</Link>
          {run && " / "}
          {run && <Link href={`/runs/${encodeURIComponent(run)}`}>{workflowOf(run)}</Link>}
        </>
      }
      actions={
        source && (
          <a className="btn" href={url} download={downloadName(source)}>
            Download {formatBytes(source.bytes)}
          </a>
        )
      }
    >
      {error && <Problem error={error} />}
      {source && (
        <Card>
          <ContentView source={source} />
        </Card>
      )}
    </Page>
  );
}
