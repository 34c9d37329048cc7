import { expect, test } from "vitest";
import type { ClusterView, PoolView } from "../../api/schema";
import { whatIsUnreadable, whatStops } from "./loss";

function cluster(down: number[] = []): ClusterView {
  const regions = ["eu", "eu", "us", "us", "witness"];
  const replicas = [
    [1, 2, 3, 4, 5],
    [1, 2, 5],
    [1, 2, 5],
    [3, 4, 5],
  ];
  return {
    nodes: regions.map((region, index) => {
      const id = index + 1;
      return { id, region, addr: "", state: down.includes(id) ? "down" : "up" };
    }),
    shards: replicas.map((nodes, id) => ({ id, replicas: nodes, term: 1, commit_index: 1 })),
    groups: [
      { replication: "global", shards: 1 },
      { replication: "regional", home: "eu", shards: 2 },
      { replication: "regional", home: "us", shards: 1 },
    ],
  };
}

const pools = [
  { name: "default", shard: 2 },
  { name: "us", shard: 3 },
] as PoolView[];

test("a lost region stops its regional runs and its pools", () => {
  expect(whatStops(cluster(), pools, "eu")).toEqual([
    "The regional runs at home in eu wait (shards 1, 2).",
    "The pool default starts no steps.",
  ]);
  expect(whatStops(cluster(), pools, "witness")).toEqual([]);
});

test("nodes that are down count as lost too", () => {
  expect(whatStops(cluster([3]), pools, "witness")).toEqual([
    "The regional runs at home in us wait (shard 3).",
    "The pool us starts no steps.",
  ]);
  expect(whatStops(cluster([3]), pools, "eu")[0]).toContain("The whole cluster stops");
});

test("files of global runs survive a region only with another store", () => {
  const withStore = (region: string, state: string): ClusterView => ({
    ...cluster(),
    stores: [
      { region, state },
      { region: "eu", state: "up" },
    ],
  });
  expect(whatIsUnreadable(withStore("us", "up"), "eu")).toContain("second copy");
  expect(whatIsUnreadable(withStore("us", "down"), "eu")).toContain("no other store");
  expect(whatIsUnreadable(withStore("us", "up"), "witness")).toBeUndefined();
  expect(whatIsUnreadable(withStore("", "up"), "witness")).toContain("default store");
});
