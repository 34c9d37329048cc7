import type { ReactNode } from "react";
import { Link } from "wouter";
import { api } from "../../../api/client";
import type { ArtifactView, RecordedApproval, VersionRecord } from "../../../api/schema";
import { Card } from "../../../parts/Card";
import { Commit } from "../../../parts/Commit";
import { Fact } from "../../../parts/Fact";
import { Problem } from "../../../parts/Problem";
import { RunTime } from "../../../parts/RunTime";
import { Time } from "../../../parts/Time";
import { formatReadable } from "../../../parts/values";
import { Scores } from "./Scores";

/** What has made a version. A retry or the deletion of its run does not change a stored record. */
export function Record({ artifact }: { artifact: ArtifactView }): ReactNode {
  const { name, id, owner } = artifact;
  const { data, error } = api.useQuery("get", "/v1/artifacts/{name}/{id}/record", {
    params: { path: { name, id }, query: { owner } },
  });
  if (error) return <Problem error={error} />;
  if (!data) return null;
  const { record, is_kept } = data;
  const note = is_kept ? "never changes" : "read from the run, until a promotion stores it";
  return (
    <Card title="Record" className="record" actions={record && <span className="muted">{note}</span>}>
      {!record && <p className="content muted">This version has no record. It was uploaded, or its run is gone.</p>}
      {record && <Facts artifact={artifact} record={record} />}
      {record && <Scores scores={record.scores} />}
    </Card>
  );
}

function Facts({
  artifact: { name, id, owner },
  record,
}: {
  artifact: ArtifactView;
  record: VersionRecord;
}): ReactNode {
  const { time, workflow, workflow_version, run, data, bundle, git_commit, git_dirty, approvals, missing } = record;
  const params = Object.entries(record.params);
  const code = new URLSearchParams({ version: id, ...(owner && { owner }) });
  return (
    <dl className="facts content">
      <Fact name="Time">
        <RunTime time={time} />
      </Fact>
      <Fact name="Workflow">
        {workflow}
        {typeof workflow_version === "number" && ` v${workflow_version}`} <span className="muted">in run {run}</span>
      </Fact>
      {params.length > 0 && (
        <Fact name="Parameters">
          <ul className="figures">
            {params.map(([name, value]) => (
              <li key={name} title={JSON.stringify(value)}>
                <span className="muted">{name}</span> {formatReadable(value)}
              </li>
            ))}
          </ul>
        </Fact>
      )}
      {data.length > 0 && (
        <Fact name="Data">
          {data.map(({ url, version }) => (
            <p key={`${url} ${version}`}>
              {url} <span className="muted">version</span> <code>{version}</code>
            </p>
          ))}
        </Fact>
      )}
      {bundle && (
        <Fact name="Code">
          <Link href={`/artifacts/${encodeURIComponent(name)}/code?${code}`} className="ref">
            Show the files
          </Link>
        </Fact>
      )}
      {git_commit && (
        <Fact name="Git commit">
          <Commit commit={git_commit} isDirty={git_dirty} />
        </Fact>
      )}
      {approvals.length > 0 && (
        <Fact name="Approvals">
          {approvals.map((approval, i) => (
            <Approval key={i} approval={approval} />
          ))}
        </Fact>
      )}
      {missing.length > 0 && (
        <Fact name="Missing">
          {missing.map((text) => (
            <p key={text}>{text}</p>
          ))}
        </Fact>
      )}
    </dl>
  );
}

function Approval({ approval: { step, choice, by, note, at } }: { approval: RecordedApproval }): ReactNode {
  return (
    <p>
      {step}: <b>{choice}</b>
      {by && ` by ${by}`}, <Time at={at} />
      {note && <span className="muted"> · {note}</span>}
    </p>
  );
}
