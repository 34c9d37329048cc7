import type { ReactNode } from "react";
import { Link } from "wouter";
import { missingShards } from "../api/missing";

/** Names the shards whose runs are missing in lists. */
export function Incomplete(): ReactNode {
  const missing = missingShards.use();
  if (missing.length === 0) return null;
  return (
    <div className="note failed incomplete" role="status">
      <b>Lists are incomplete</b>
      <p>
        These shards do not answer, so their runs are missing: {missing.map(({ shard }) => shard).join(", ")}. See the{" "}
        <Link href="/cluster">state of the cluster</Link>.
      </p>
    </div>
  );
}
