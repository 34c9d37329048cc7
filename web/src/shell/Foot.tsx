import { useQueryClient } from "@tanstack/react-query";
import { api, client } from "../api/client";
import { useSession } from "../api/session";
import { Button } from "../parts/Button";
import { Choice } from "../parts/Choice";
import { zone } from "../parts/Time";
import { formatPlural } from "../parts/amounts";
import { theme } from "./theme";

const REFRESH_MS = 15_000;

export function Foot({ onShowKeys }: { onShowKeys: () => void }) {
  return (
    <footer className="foot">
      <Coordinators />
      <Person />
      <Choice setting={theme} label="Theme" names={{ system: "Auto", light: "Light", dark: "Dark" }} />
      <Choice setting={zone} label="Time zone" names={{ local: "Local time", UTC: "UTC" }} />
      <Button look="quiet" onClick={onShowKeys}>
        Keys <kbd>?</kbd>
      </Button>
    </footer>
  );
}

function Coordinators() {
  const { data } = api.useQuery("get", "/v1/cluster", {}, { refetchInterval: REFRESH_MS });
  if (!data) return <p>&nbsp;</p>;
  const up = data.nodes.filter((node) => node.state === "up").length;
  const regions = [...new Set(data.nodes.map((node) => node.region))].sort();
  return (
    <p>
      {up} of {formatPlural(data.nodes.length, "coordinator")} · {regions.join(", ")}
    </p>
  );
}

function Person() {
  const { data: session } = useSession();
  const queries = useQueryClient();
  if (!session?.tokens) return null;
  const signOut = async () => {
    await client.DELETE("/v1/session");
    await queries.resetQueries();
  };
  return (
    <p>
      signed in as {session.identity?.person ?? session.name} ({session.role}){" "}
      <Button look="quiet" onClick={() => void signOut()}>
        Sign out
      </Button>
    </p>
  );
}
