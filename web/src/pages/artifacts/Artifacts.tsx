import { Link } from "wouter";
import { api, pages } from "../../api/client";
import type { AliasView, ArtifactView } from "../../api/schema";
import { Card } from "../../parts/Card";
import { Empty } from "../../parts/Empty";
import { FileName } from "../../parts/FileName";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { SearchField } from "../../parts/SearchField";
import { type Column, Table, listOf } from "../../parts/Table";
import { Time } from "../../parts/Time";
import { formatBytes, formatCount } from "../../parts/amounts";
import { useUrlValue } from "../../parts/url";
import { workflowOf } from "../../parts/ids";
import { aliasesOf } from "./live";
import { useAliases } from "./useAliases";

interface Group {
  newest: ArtifactView;
  count: number;
  /** Like `model@champion`. */
  aliases: string[];
}

const COLUMNS: Column<Group>[] = [
  {
    head: "Artifact",
    cell: ({ newest: { name } }) => (
      <Link href={`/artifacts/${encodeURIComponent(name)}`} className="cover">
        <b>
          <FileName name={name} />
        </b>
      </Link>
    ),
  },
  {
    head: "Aliases",
    cell: ({ aliases }) => aliases.map((alias) => alias.slice(alias.indexOf("@"))).join(", "),
  },
  {
    head: "Versions",
    width: "clamp(70px, 10vw, 120px)",
    cell: ({ count }) => <span className="num">{formatCount(count)}</span>,
  },
  { head: "Newest", width: "clamp(100px, 14vw, 180px)", cell: ({ newest }) => <Time at={newest.created_at} /> },
  {
    head: "Size",
    width: "110px",
    className: "hide-s",
    cell: ({ newest }) => <span className="num">{formatBytes(newest.bytes)}</span>,
  },
  { head: "Workflow", className: "hide-m", cell: ({ newest }) => workflowOf(newest.run) },
];

/** The files that steps have stored, by name. */
export default function Artifacts() {
  const [search, setSearch] = useUrlValue("search");
  const query = api.useInfiniteQuery("get", "/v1/artifacts", { params: { query: { limit: 500 } } }, pages);
  const { rows, onEnd } = listOf(query);
  const aliases = useAliases();
  const groups =
    rows &&
    groupByName(rows, aliases.data).filter(({ newest, aliases }) =>
      [newest.name, ...aliases].some((it) => it.includes(search.trim())),
    );
  const columns = COLUMNS.filter(({ head }) => head !== "Aliases" || aliases.data?.length);
  return (
    <Page
      title="Artifacts"
      actions={
        <SearchField
          label="Find an artifact or an alias"
          className="search short"
          value={search}
          onChange={setSearch}
        />
      }
    >
      {query.error && <Problem error={query.error} />}
      {!query.error && aliases.error && <Problem error={aliases.error} />}
      {groups && (
        <Card>
          <Table
            label="Artifacts"
            columns={columns}
            rows={groups}
            rowKey={({ newest }) => newest.name}
            rowHeight={44}
            onEnd={onEnd}
          />
          {groups.length === 0 && !query.hasNextPage && <NothingFound hasAny={rows.length > 0} />}
        </Card>
      )}
    </Page>
  );
}

function groupByName(artifacts: ArtifactView[], aliases?: AliasView[]): Group[] {
  const groups = new Map<string, Omit<Group, "aliases">>();
  for (const artifact of artifacts) {
    const group = groups.get(artifact.name);
    const isNewest = !group || artifact.created_at > group.newest.created_at;
    groups.set(artifact.name, { newest: isNewest ? artifact : group.newest, count: (group?.count ?? 0) + 1 });
  }
  return [...groups].map(([name, group]) => ({
    ...group,
    aliases: [...new Set(aliasesOf(name, aliases).map(({ alias }) => alias))],
  }));
}

function NothingFound({ hasAny }: { hasAny: boolean }) {
  if (hasAny) return <Empty title="No artifact matches" />;
  return (
    <Empty title="No artifacts yet">
      <p>
        A step stores files for later runs with <code>{'produces = artifact("model", id = "…")'}</code>
      </p>
      <p>
        The files that steps return are on the pages of their{" "}
        <Link href="/runs" className="ref">
          runs
        </Link>
        .
      </p>
    </Empty>
  );
}
