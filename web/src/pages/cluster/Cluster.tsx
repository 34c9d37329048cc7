import { api } from "../../api/client";
import type { ClusterView, HealthView } from "../../api/schema";
import { Card } from "../../parts/Card";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { formatPlural } from "../../parts/amounts";
import { Losses } from "./Losses";
import { Nodes } from "./Nodes";
import { Regions, ShapeChange } from "./Regions";
import { Secrets } from "./Secrets";
import { Shards } from "./Shards";
import { Upgrade } from "./Upgrade";
import "./cluster.css";

const REFRESH_MS = 5000;

/** The coordinators, what they manage, and what is wrong with them. */
export default function Cluster() {
  const { data, error } = api.useQuery("get", "/v1/cluster", {}, { refetchInterval: REFRESH_MS });
  return (
    <Page title="Cluster" className="cluster" info={data && <Summary cluster={data} />}>
      <div className="stack">
        {error && <Problem error={error} />}
        <Health />
        {data && (
          <>
            <Upgrade cluster={data} />
            <ShapeChange cluster={data} />
            {data.nodes.length > 1 && <Regions cluster={data} />}
            <Nodes cluster={data} />
            {data.nodes.length > 1 && <Losses />}
            <Shards cluster={data} />
            <Secrets />
          </>
        )}
      </div>
    </Page>
  );
}

function Summary({ cluster: { nodes, shards, version } }: { cluster: ClusterView }) {
  const led = shards.filter((shard) => typeof shard.leader === "number").length;
  return (
    <span className="soft num">
      {led} of {formatPlural(shards.length, "shard")} with a leader ·{" "}
      {formatPlural(new Set(nodes.map((node) => node.region)).size, "region")}
      {typeof version === "number" && ` · cluster version ${version}`}
    </span>
  );
}

/** The problems that the answering coordinator knows. Status 503 has the same body. */
function Health() {
  const { data, error } = api.useQuery("get", "/health", {}, { refetchInterval: REFRESH_MS, retry: false });
  const { problems = [] } = (data ?? error ?? {}) as Partial<HealthView>;
  if (problems.length === 0) return null;
  return (
    <Card title="Problems">
      <ul className="problems">
        {problems.map((problem) => (
          <li key={problem}>{problem}</li>
        ))}
      </ul>
    </Card>
  );
}
