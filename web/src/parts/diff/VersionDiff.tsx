import { api } from "../../api/client";
import type { Definition } from "../../api/schema";
import { Problem } from "../Problem";
import { type Code, CodeDiff } from "./CodeDiff";

interface Props {
  workflow: string;
  from: number;
  to: number;
}

/** What changed between two versions of a workflow: the definition, and the files that its steps use. */
export function VersionDiff({ workflow, from, to }: Props) {
  const [before, after] = [useVersion(workflow, from), useVersion(workflow, to)];
  const error = before.error ?? after.error;
  if (error) return <Problem error={error} />;
  if (!before.code || !after.code) return <p className="content muted">Comparing…</p>;
  return <CodeDiff before={before.code} after={after.code} />;
}

function useVersion(workflow: string, version: number): { code?: Code; error: unknown } {
  const { data, error } = api.useQuery(
    "get",
    "/v1/workflows/{workflow}/versions/{version}",
    { params: { path: { workflow, version } } },
    { staleTime: "static" },
  );
  const code = data && { definition: data.definition as Definition, bundle: data.bundle, holder: { workflow } };
  return { code, error };
}
