import type { ClusterView, PoolView, ShardGroup, ShardView } from "../../api/schema";

/** Returns the group of a shard. The shards are numbered through all groups. */
function groupOf({ groups = [] }: ClusterView, shard: number): ShardGroup | undefined {
  let next = 0;
  return groups.find((group) => shard < (next += group.shards));
}

/** Returns the shards without a majority, if a region is lost in addition to the nodes that are down now. */
function stoppedShards({ nodes, shards }: ClusterView, region: string): ShardView[] {
  const left = new Set(nodes.filter((node) => node.region !== region && node.state !== "down").map(({ id }) => id));
  return shards.filter(({ replicas }) => 2 * replicas.filter((node) => left.has(node)).length <= replicas.length);
}

/** Returns a sentence for each kind of work that stops without the coordinators of a region. */
export function whatStops(cluster: ClusterView, pools: PoolView[], region: string): string[] {
  const stopped = stoppedShards(cluster, region).map(({ id }) => id);
  if (stopped.some((shard) => shard < (cluster.groups?.[0]?.shards ?? 0))) {
    return ["The whole cluster stops: the shards with its workflows and tokens have no majority."];
  }
  const groups = new Map<ShardGroup | undefined, number[]>();
  for (const shard of stopped) {
    const group = groupOf(cluster, shard);
    groups.set(group, [...(groups.get(group) ?? []), shard]);
  }
  const runs = [...groups].map(([group, shards]) => {
    const kind = [group?.replication, "runs", group?.home && `at home in ${group.home}`].filter(Boolean).join(" ");
    return `The ${kind} wait (${shards.length === 1 ? "shard" : "shards"} ${shards.join(", ")}).`;
  });
  const brokers = pools.filter(({ shard }) => typeof shard === "number" && stopped.includes(shard));
  return [...runs, ...brokers.map(({ name }) => `The pool ${name} starts no steps.`)];
}

/** Returns what happens to logs and files without a region. */
export function whatIsUnreadable({ stores = [] }: ClusterView, region: string): string | undefined {
  if (!stores.some((store) => store.region === region)) {
    const hasDefault = stores.some((store) => store.region === "");
    return hasDefault ? "If the default store is there, its logs and files cannot be read." : undefined;
  }
  return stores.some((store) => store.region !== region && store.state === "up")
    ? "The logs and files in its store cannot be read. Files of global runs have a second copy."
    : "No logs or files can be read: no other store is up.";
}
