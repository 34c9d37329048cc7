import { api } from "../../api/client";
import type { PoolView } from "../../api/schema";
import { Card } from "../../parts/Card";
import { Empty } from "../../parts/Empty";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { StateChip } from "../../parts/StateChip";
import { Time } from "../../parts/Time";
import { formatCount } from "../../parts/amounts";
import { Limits } from "./Limits";
import { Release } from "./Release";
import { Waiting } from "./Waiting";
import { stateOfPool } from "./state";
import "./pools.css";

const REFRESH_MS = 5000;

/** Where steps run, what waits for a place, and the limits that steps share. */
export default function Pools() {
  const { data, error } = api.useQuery("get", "/v1/pools", {}, { refetchInterval: REFRESH_MS });
  return (
    <Page title="Pools" className="pools">
      <div className="stack">
        {error && <Problem error={error} />}
        {data?.map((pool) => (
          <Pool key={pool.name} pool={pool} />
        ))}
        {data?.length === 0 && (
          <Card>
            <Empty title="No pools">
              <p>An operator adds Mesos clusters and Slurm partitions to the configuration of the coordinators.</p>
            </Empty>
          </Card>
        )}
        {data && <Limits />}
      </div>
    </Page>
  );
}

function Pool({ pool }: { pool: PoolView }) {
  const { name, agents, live, starting = 0, queued, brake, problem, remarks = [], out_of_sight = [] } = pool;
  const { busy_workers = 0, idle_workers = 0 } = pool;
  const notes = [...(problem ? [problem] : []), ...remarks];
  if (out_of_sight.length > 0) notes.push(`no contact to ${out_of_sight.join(", ")}`);
  return (
    <Card
      title={
        <>
          {name} <StateChip state={stateOfPool(pool)} />
        </>
      }
      actions={brake && <Release pool={name} />}
    >
      {brake && (
        <p className="note failed">
          <b>Starts no steps: {brake.reason}.</b> Paused <Time at={brake.since} />
          {brake.released_at && (
            <>
              , continues <Time at={brake.released_at} />
            </>
          )}
          . Running steps continue.
        </p>
      )}
      {notes.length > 0 && (
        <ul className="note waiting">
          {notes.map((note) => (
            <li key={note}>{note}</li>
          ))}
        </ul>
      )}
      {!problem && (
        <dl className="figures">
          <Figure name="Agents" value={agents} />
          <Figure name="Running steps" value={live - starting} />
          <Figure name="Starting" value={starting} />
          <Figure name="Waiting for a place" value={queued} />
          {busy_workers + idle_workers > 0 && (
            <>
              <Figure name="Busy workers" value={busy_workers} />
              <Figure name="Idle workers" value={idle_workers} />
            </>
          )}
        </dl>
      )}
      {queued > 0 && <Waiting pool={name} />}
    </Card>
  );
}

function Figure({ name, value }: { name: string; value: number }) {
  return (
    <div>
      <dt>{name}</dt>
      <dd className="num">{formatCount(value)}</dd>
    </div>
  );
}
