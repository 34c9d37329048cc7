import { useState } from "react";
import { api } from "../../api/client";
import type { ClusterView, NodeView } from "../../api/schema";
import { useCan } from "../../api/session";
import { Button } from "../../parts/Button";
import { Card } from "../../parts/Card";
import { Confirm } from "../../parts/Dialog";
import { StateChip } from "../../parts/StateChip";
import { type Column, Table } from "../../parts/Table";
import { formatPlural } from "../../parts/amounts";
import { placeOf } from "./place";
import { refreshCluster } from "./refresh";

export function Nodes({ cluster: { nodes, shards, is_cut_off } }: { cluster: ClusterView }) {
  const [drained, setDrained] = useState<NodeView>();
  const mayDrain = useCan("admin") && nodes.length > 1;
  const drain = api.useMutation("post", "/v1/cluster/nodes/{node}/drain", {
    onSuccess: () => {
      setDrained(undefined);
      refreshCluster();
    },
  });
  const setDrain = (node: NodeView, on: boolean) => drain.mutate({ params: { path: { node: node.id } }, body: { on } });
  const led = (node: NodeView) => shards.filter((shard) => shard.leader === node.id).length;
  const stateOf = ({ state }: NodeView) => (is_cut_off && state === "down" ? "unreachable" : state);
  const losses = api.useQuery("get", "/v1/cluster/losses", {}, { enabled: drained !== undefined });
  const danger = losses.data?.find((it) => it.kind === "node" && it.nodes[0] === drained?.id)?.danger;

  const columns: Column<NodeView>[] = [
    { head: "Coordinator", cell: (node) => <Name node={node} /> },
    { head: "State", width: "clamp(102px, 12vw, 112px)", cell: (node) => <StateChip state={stateOf(node)} /> },
    { head: "Region", width: "110px", className: "hide-s", cell: placeOf },
    { head: "Leads", width: "clamp(58px, 8vw, 90px)", cell: (node) => `${led(node)} of ${shards.length}` },
    {
      head: "Round trip",
      width: "100px",
      className: "hide-m",
      cell: ({ rtt_ms }) => (typeof rtt_ms === "number" ? `${rtt_ms.toFixed(1)} ms` : "–"),
    },
    { head: "Release", width: "90px", className: "hide-m", cell: ({ version }) => version ?? "–" },
  ];
  if (mayDrain) {
    columns.push({
      head: "Drain",
      width: "clamp(88px, 12vw, 120px)",
      className: "action",
      cell: (node) => {
        if (node.state === "up")
          return (
            <Button aria-label={`Drain coordinator ${node.id}…`} onClick={() => setDrained(node)}>
              Drain…
            </Button>
          );
        if (node.state !== "draining") return null;
        return (
          <Button
            busy={drain.isPending}
            aria-label={`End the drain of coordinator ${node.id}`}
            onClick={() => setDrain(node, false)}
          >
            End drain
          </Button>
        );
      },
    });
  }
  return (
    <Card title="Coordinators">
      <Table label="Coordinators" columns={columns} rows={nodes} rowKey={(node) => node.id} rowHeight={52} />
      {drained && (
        <Confirm
          title={`Drain coordinator ${drained.id}`}
          action="Drain it"
          busy={drain.isPending}
          onConfirm={() => setDrain(drained, true)}
          onClose={() => setDrained(undefined)}
        >
          <p>
            The other coordinators take over the {formatPlural(led(drained), "shard")} that it leads. Runs and their
            tasks continue. Its next start ends the drain.
          </p>
          {danger?.message && <p className="error">Do not stop it now: {danger.message}.</p>}
        </Confirm>
      )}
    </Card>
  );
}

function Name({ node: { id, addr, problem } }: { node: NodeView }) {
  return (
    <>
      <b>{id}</b>
      <span className={`cut ${problem ? "error" : "muted"}`} title={problem ?? addr}>
        {problem ?? addr}
      </span>
    </>
  );
}
