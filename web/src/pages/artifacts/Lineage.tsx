import { Link } from "wouter";
import { api, problemOf } from "../../api/client";
import { useDefinition } from "../../api/definition";
import type { ArtifactView } from "../../api/schema";
import { Fact } from "../../parts/Fact";
import { producerOf } from "./producer";
import { type Relative, childrenOf, parentsOf } from "./relatives";

/** What the artifact was made from, and what was made from it in the same run. */
export function Lineage({ artifact }: { artifact: ArtifactView }) {
  const { name, run: id, step } = artifact;
  const { data: run, error } = api.useQuery("get", "/v1/runs/{run}", { params: { path: { run: id } } });
  const { definition } = useDefinition(id);
  if (error) return <p className="content lineage muted">{problemOf(error).message}</p>;
  if (!run || !definition) return null;
  const parents = parentsOf(definition, run, producerOf(definition, run, artifact).step);
  const children = childrenOf(definition, run, step, name);
  return (
    <dl className="facts content lineage">
      <Fact name="Made from">
        {parents.length > 0
          ? parents.map((parent) => (
              <p key={`${parent.step} ${parent.name}`}>
                <ArtifactLink relative={parent} />
              </p>
            ))
          : "no artifacts"}
      </Fact>
      <Fact name="Used by">
        {children.length === 0 && "no other step of the run"}
        {children.map(({ step, produced }) => (
          <p key={step}>
            <Link href={`/runs/${id}?step=${step}`} className="ref">
              {step}
            </Link>
            {produced.length > 0 && " for "}
            {produced.map((relative, i) => (
              <span key={relative.name}>
                {i > 0 && ", "}
                <ArtifactLink relative={relative} />
              </span>
            ))}
          </p>
        ))}
      </Fact>
    </dl>
  );
}

function ArtifactLink({ relative: { name, digest } }: { relative: Relative }) {
  return (
    <Link href={`/artifacts/${encodeURIComponent(name)}${digest ? `?version=${digest}` : ""}`} className="ref">
      {name}
    </Link>
  );
}
