import { useQuery } from "@tanstack/react-query";
import type { ReactNode } from "react";
import { Link, useParams } from "wouter";
import { api } from "../../api/client";
import { Card } from "../../parts/Card";
import { Empty } from "../../parts/Empty";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { formatBytes } from "../../parts/amounts";
import { readBundle } from "../../parts/diff/bundle";
import { isInternalFile } from "../../parts/internals";
import { useUrlValue } from "../../parts/url";
import { decodeName } from "../artifacts/versions";
import { FileView } from "./FileView";
import { Paths } from "./Paths";
import "./code.css";

/** The files in the record of a version. They outlast its run. */
export default function VersionCode(): ReactNode {
  const name = decodeName(useParams().name ?? "");
  const [id] = useUrlValue("version");
  const [owner] = useUrlValue("owner");
  const [chosen, setChosen] = useUrlValue("file");
  const { data, error } = api.useQuery("get", "/v1/artifacts/{name}/{id}/record", {
    params: { path: { name, id }, query: { owner } },
  });
  const bundle = data?.record?.bundle;
  const files = useQuery({
    queryKey: ["files", bundle],
    queryFn: ({ signal }) => readBundle(bundle, { version: `${name}/${id}` }, signal),
    enabled: data !== undefined,
    staleTime: "static",
  });
  const paths = [...(files.data?.keys() ?? [])].sort();
  const path = paths.includes(chosen) ? chosen : (paths.find((it) => !isInternalFile(it)) ?? paths[0]);
  const bytes = path === undefined ? undefined : files.data?.get(path);
  return (
    <Page
      title="Code"
      className="code"
      crumbs={
        <>
          <Link href="/artifacts">Artifacts</Link> /{" "}
          <Link href={`/artifacts/${encodeURIComponent(name)}?${new URLSearchParams({ version: id })}`}>{name}</Link>
        </>
      }
      info={<span className="soft">of version {id}</span>}
    >
      {error && <Problem error={error} />}
      {files.error !== null && <Problem error={files.error} />}
      {files.data?.size === 0 && <Empty title="The record of this version has no files" />}
      {path && bytes && (
        <div className="columns">
          <Paths paths={paths} open={path} onOpen={setChosen} />
          <Card title={path} actions={<span className="muted">{formatBytes(bytes.length)}</span>}>
            <FileView key={path} source={bundle ?? ""} path={path} bytes={bytes} />
          </Card>
        </div>
      )}
    </Page>
  );
}
