import type { ReactNode } from "react";
import type { ClusterView, NodeView, ShardView, StoreView } from "../../api/schema";
import { Card } from "../../parts/Card";
import { StateChip } from "../../parts/StateChip";

/** A node with more replicas shows only their number. */
const MOST_REPLICAS = 64;

/** Draws the regions with their nodes, replicas, leaders and stores. */
export function Regions({ cluster }: { cluster: ClusterView }): ReactNode {
  const regions = [...new Set(cluster.nodes.map(({ region }) => region))].sort();
  return (
    <Card title="Regions" actions={<span className="muted">Each number is a replica. Leaders are filled.</span>}>
      <div className="content regions">
        {regions.map((region) => (
          <section key={region} aria-label={`Region ${region}`}>
            <h3>{region}</h3>
            {cluster.nodes
              .filter((node) => node.region === region)
              .map((node) => (
                <Node key={node.id} node={node} shards={cluster.shards} />
              ))}
            <Store region={region} stores={cluster.stores ?? []} />
          </section>
        ))}
      </div>
    </Card>
  );
}

function Node({ node, shards }: { node: NodeView; shards: ShardView[] }): ReactNode {
  const own = shards.filter(({ replicas }) => replicas.includes(node.id));
  return (
    <div className="member">
      <p>
        <b>Coordinator {node.id}</b> {node.zone && <span className="muted">zone {node.zone}</span>}
        <span className="grow" />
        <StateChip state={node.state} />
      </p>
      {own.length > MOST_REPLICAS ? (
        <p className="soft num">
          {own.length} replicas, {own.filter(({ leader }) => leader === node.id).length} leaders
        </p>
      ) : (
        <ul className="replicas num" aria-label={`Replicas on coordinator ${node.id}`}>
          {own.map(({ id, leader }) => (
            <li key={id} className={leader === node.id ? "leads" : undefined}>
              {id}
              {leader === node.id && <span className="hidden"> leads</span>}
            </li>
          ))}
        </ul>
      )}
    </div>
  );
}

function Store({ region, stores }: { region: string; stores: StoreView[] }): ReactNode {
  const own = stores.find((store) => store.region === region);
  const used = own ?? stores[0];
  if (!used) return null;
  return (
    <div className="member">
      <p>
        {own ? <b>Store</b> : <span className="muted">Uses the default store</span>}
        <span className="grow" />
        <StateChip state={used.state} />
      </p>
    </div>
  );
}

/** Shows how far a change of the cluster's shape has come. */
export function ShapeChange({ cluster: { change } }: { cluster: ClusterView }): ReactNode {
  if (!change) return null;
  return (
    <div className="note waiting change" role="status">
      <p>
        <b>The shape of the cluster is changing.</b> Move {change.done + 1} of {change.moves}: {change.current}.
      </p>
      <progress value={change.done} max={change.moves} aria-label="Finished moves" />
      {change.problem && <p>It waits: {change.problem}</p>}
    </div>
  );
}
