import { useQuery } from "@tanstack/react-query";
import { client } from "../../api/client";
import { Problem } from "../Problem";
import { formatPlural } from "../amounts";
import { type Change, Diff } from "./Diff";
import { readBundle } from "./bundle";

interface Props {
  workflow: string;
  from: number;
  to: number;
}

/** What changed between two versions of a workflow: the definition, and the files that its steps use. */
export function VersionDiff({ workflow, from, to }: Props) {
  const { data, error } = useQuery({
    queryKey: ["version diff", workflow, from, to],
    queryFn: () => compareVersions(workflow, from, to),
    staleTime: "static",
  });
  if (error) return <Problem error={error} />;
  if (!data) return <p className="content muted">Comparing…</p>;
  if (data.length === 0) return <p className="content muted">Both versions have the same definition and files.</p>;
  return <Diff changes={data} />;
}

async function compareVersions(workflow: string, from: number, to: number): Promise<Change[]> {
  const [before, after] = await Promise.all([readTexts(workflow, from), readTexts(workflow, to)]);
  const names = new Set([...before.keys(), ...after.keys()]);
  const changes = [...names].map((name) => ({ name, before: before.get(name), after: after.get(name) }));
  return changes.filter((change) => change.before !== change.after);
}

async function readTexts(workflow: string, version: number): Promise<Map<string, string>> {
  const { data, error } = await client.GET("/v1/workflows/{workflow}/versions/{version}", {
    params: { path: { workflow, version } },
  });
  if (error) throw error;
  const texts = new Map([["definition", JSON.stringify(data.definition, null, 2)]]);
  if (!data.bundle) return texts;
  for (const [name, bytes] of await readBundle(data.bundle, workflow)) texts.set(name, textOf(bytes));
  return texts;
}

function textOf(bytes: Uint8Array): string {
  const text = new TextDecoder().decode(bytes);
  return text.includes("\0") ? `binary file of ${formatPlural(bytes.length, "byte")}` : text;
}
