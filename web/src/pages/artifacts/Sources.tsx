import type { ReactNode } from "react";
import { useQuery } from "@tanstack/react-query";
import { Link } from "wouter";
import { api } from "../../api/client";
import { useDefinition } from "../../api/definition";
import type { ArtifactView } from "../../api/schema";
import { FIRST_OF_EACH_STEP, curvesOf } from "../../parts/plot/useCurves";
import { bestTrialOf } from "../loop/best";
import { type Producer, producerOf } from "./producer";
import "./aliases.css";

/** Links from a version to the run, the code, the data and the curves that it comes from. */
export function Sources({ artifact }: { artifact: ArtifactView }): ReactNode {
  const id = artifact.run;
  const { data: run } = api.useQuery("get", "/v1/runs/{run}", { params: { path: { run: id } } });
  const { definition } = useDefinition(id);
  const { data: found } = useQuery({ ...curvesOf(id, FIRST_OF_EACH_STEP, false), enabled: run !== undefined });
  if (!run || !definition) return null;
  const producer = producerOf(definition, run, artifact);
  const query = ({ iteration }: Producer, rest: Record<string, string>) =>
    new URLSearchParams({ ...rest, ...(iteration && { iteration }) });
  const tab = (of: Producer, tab: string) => `/runs/${id}/steps/${of.step}?${query(of, { tab })}`;

  // A step that only exports a model has no curves. Then they are those of the last training before it.
  const until = run.steps.findIndex(({ name }) => name === producer.step) + 1;
  const trained = run.steps.slice(0, until).findLast(({ name }) => found?.curves.some(({ step }) => step === name));
  const training =
    trained?.name === producer.step
      ? producer
      : trained && { step: trained.name, iteration: bestTrialOf(definition, run, trained.name) };
  return (
    <nav className="sources" aria-label="Sources of this version">
      <Link className="btn" href={`/runs/${id}?${query(producer, { step: producer.step })}`}>
        Run
      </Link>
      <Link className="btn" href={`/runs/${id}/code?step=${producer.step}`}>
        Code
      </Link>
      <Link className="btn" href={tab(producer, "data")}>
        Data
      </Link>
      {training && (
        <Link
          className="btn"
          href={
            trained?.iterations && !training.iteration ? `/runs/${id}/loops/${training.step}` : tab(training, "curves")
          }
        >
          Curves
        </Link>
      )}
    </nav>
  );
}
