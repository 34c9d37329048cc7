import type { ReactNode } from "react";
import { api } from "../../api/client";
import type { Loss } from "../../api/schema";
import { Card } from "../../parts/Card";
import { Problem } from "../../parts/Problem";
import { type Column, Table } from "../../parts/Table";

const REFRESH_MS = 5000;

const COLUMNS: Column<Loss>[] = [
  {
    head: "Without",
    width: "clamp(110px, 18vw, 200px)",
    cell: ({ kind, name }) => (
      <b>
        {kind} {name}
      </b>
    ),
  },
  { head: "What stops", className: "loss", cell: (loss) => <Stops loss={loss} /> },
];

/** Shows what stops without each node, zone, region, store and pool. The coordinator predicts it. */
export function Losses(): ReactNode {
  const { data, error } = api.useQuery("get", "/v1/cluster/losses", {}, { refetchInterval: REFRESH_MS });
  return (
    <Card title="If a part is lost" actions={<span className="muted">Nodes that are down count as lost too.</span>}>
      {error && <Problem error={error} />}
      {data && <Table label="Losses" columns={COLUMNS} rows={data} rowKey={({ kind, name }) => `${kind} ${name}`} />}
    </Card>
  );
}

function Stops({ loss: { stops, remedy } }: { loss: Loss }): ReactNode {
  if (stops.length === 0) return <span className="muted">nothing</span>;
  return (
    <>
      <p className={remedy ? "error" : undefined}>{stops.join("; ")}</p>
      {remedy && <p>To survive it, {remedy}.</p>}
    </>
  );
}
