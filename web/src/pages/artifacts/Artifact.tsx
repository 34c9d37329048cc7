import { Link, useParams } from "wouter";
import type { ArtifactView } from "../../api/schema";
import { Card } from "../../parts/Card";
import { CopyButton } from "../../parts/CopyButton";
import { Empty } from "../../parts/Empty";
import { Fact } from "../../parts/Fact";
import { FileName } from "../../parts/FileName";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { type Column, Table } from "../../parts/Table";
import { Time } from "../../parts/Time";
import { formatBytes, formatCount } from "../../parts/amounts";
import { useUrlValue } from "../../parts/url";
import { Aliases } from "./Aliases";
import { ContentView } from "./ContentView";
import { Lineage } from "./Lineage";
import { LiveNote } from "./LiveNote";
import { ProducedBy } from "./ProducedBy";
import { ReturnedFile } from "./ReturnedFile";
import { Sources } from "./Sources";
import { Trend } from "./Trend";
import { aliasesOf, liveVersion } from "./live";
import { Record } from "./record/Record";
import { useAliases } from "./useAliases";
import { choiceOf, contentUrl, decodeName, sourceOf, useVersions } from "./versions";
import "./artifacts.css";

/** One artifact: its content, where it comes from, and its versions. It opens on the version that an alias names. */
export default function Artifact() {
  const { name: encoded = "" } = useParams();
  const name = decodeName(encoded);
  const [chosen, setChosen] = useUrlValue("version");
  const { data: found, error } = useVersions(name);
  const { data: all, isLoading } = useAliases();
  const aliases = aliasesOf(name, all);
  // Without the aliases, the page would show the newest version for a moment.
  const versions = isLoading ? undefined : found;
  const artifact = chosen
    ? versions?.find(({ id, digest }) => id === chosen || digest === chosen)
    : versions && (liveVersion(versions, aliases) ?? versions[0]);
  const select = (version: Pick<ArtifactView, "id" | "digest">): void => setChosen(choiceOf(versions ?? [], version));
  if (versions && !artifact && chosen.startsWith("sha256:")) return <ReturnedFile name={name} digest={chosen} />;
  return (
    <Page
      title={name}
      className="artifact"
      crumbs={<Link href="/artifacts">Artifacts</Link>}
      info={artifact && <span className="soft">{artifact.id}</span>}
      actions={
        artifact && (
          <a className="btn" href={contentUrl(artifact)} download={`${name}${artifact.directory ? ".tar" : ""}`}>
            Download {formatBytes(artifact.bytes)}
          </a>
        )
      }
    >
      {error && <Problem error={error} />}
      {versions && !artifact && (
        <Empty title={versions.length > 0 ? "This version does not exist any more" : "No artifact has this name"}>
          {versions.length > 0 && <Link href={`/artifacts/${encoded}`}>Show the other versions</Link>}
        </Empty>
      )}
      {versions && artifact && <LiveNote {...{ artifact, versions, aliases }} onSelect={select} />}
      {versions && artifact && (
        <div className="columns">
          <div className="stack">
            <Record artifact={artifact} />
            <Card title="Content">
              <ContentView source={sourceOf(artifact)} />
            </Card>
            <Trend versions={versions} selected={artifact} onSelect={setChosen} />
          </div>
          <div className="stack">
            <Card title="Origin">
              <Origin artifact={artifact} />
              <Lineage artifact={artifact} />
              <Sources artifact={artifact} />
            </Card>
            <Aliases artifact={artifact} onSelect={select} />
            <Versions versions={versions} selected={artifact} onSelect={setChosen} />
          </div>
        </div>
      )}
    </Page>
  );
}

function Origin({ artifact }: { artifact: ArtifactView }) {
  const { owner, created_at, digest } = artifact;
  return (
    <dl className="facts content">
      <Fact name="Produced by">
        <ProducedBy artifact={artifact} />
      </Fact>
      {owner && <Fact name="Owner">{owner}</Fact>}
      <Fact name="Created">
        <Time at={created_at} />
      </Fact>
      <Fact name="Digest">
        <code title={digest}>{digest.slice(0, "sha256:".length + 12)}…</code>{" "}
        <CopyButton text={digest} label="the digest" />
      </Fact>
    </dl>
  );
}

interface VersionsProps {
  versions: ArtifactView[];
  selected: ArtifactView;
  onSelect: (id: string) => void;
}

function Versions({ versions, selected, onSelect }: VersionsProps) {
  const columns: Column<ArtifactView>[] = [
    {
      head: "Version",
      cell: ({ id, digest, owner }) => (
        <button
          type="button"
          className="cover link"
          aria-current={(id === selected.id && owner === selected.owner) || undefined}
          onClick={() => onSelect(choiceOf(versions, { id, digest }))}
        >
          <FileName name={id} />
        </button>
      ),
    },
    { head: "Created", width: "120px", cell: ({ created_at }) => <Time at={created_at} /> },
    { head: "Size", width: "84px", cell: ({ bytes }) => <span className="num">{formatBytes(bytes)}</span> },
  ];
  return (
    <Card title="Versions" actions={<span className="muted num">{formatCount(versions.length)}</span>}>
      <Table
        label="Versions"
        columns={columns}
        rows={versions}
        rowKey={({ id, task }) => `${task} ${id}`}
        rowHeight={34}
      />
    </Card>
  );
}
