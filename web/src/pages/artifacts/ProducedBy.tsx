import type { ReactNode } from "react";
import { Link } from "wouter";
import { api } from "../../api/client";
import { useDefinition } from "../../api/definition";
import type { ArtifactView } from "../../api/schema";
import { workflowOf } from "../../parts/ids";
import { producerOf } from "./producer";

/** Links to the step that has written a version. Without the run, only the workflow is known. */
export function ProducedBy({ artifact }: { artifact: ArtifactView }): ReactNode {
  const id = artifact.run;
  const { data: run } = api.useQuery("get", "/v1/runs/{run}", { params: { path: { run: id } } });
  const { definition } = useDefinition(id);
  if (!run || !definition) return workflowOf(id);
  const { step, iteration } = producerOf(definition, run, artifact);
  const query = new URLSearchParams({ step, ...(iteration && { iteration }) });
  return (
    <Link href={`/runs/${id}?${query}`} className="ref">
      {step} of {workflowOf(id)}
    </Link>
  );
}
