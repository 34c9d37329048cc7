import type { ReactNode } from "react";
import { api } from "../../api/client";
import type { ArtifactView } from "../../api/schema";
import { Card } from "../../parts/Card";
import { formatDigits } from "../../parts/amounts";
import { formatReadable } from "../../parts/values";
import { ScoreNotes } from "../runs/ScoreNotes";
import { figuresOf } from "../runs/fields";
import { STATISTICS, metricsOf } from "../runs/scores";

/** The page of the run has the other parameters and results. */
const MAX_FIGURES = 24;

/** The logged metrics, the settings and the numeric results of the run that has produced a version. */
export function Scores({ artifact }: { artifact: ArtifactView }): ReactNode {
  const path = { run: artifact.run };
  const { data: run } = api.useQuery("get", "/v1/runs/{run}", { params: { path } });
  const params = { path, query: { task: artifact.task || undefined } };
  const { data: logged } = api.useQuery("get", "/v1/runs/{run}/scores", { params }, { enabled: run !== undefined });
  if (!run || !logged) return null;
  // The result of a search is that of its best trial, and the version can be of another one.
  const steps = run.steps.filter(({ kind }) => kind !== "best_trial");
  const figures = [...figuresOf({ params: logged.settings, steps })].slice(0, MAX_FIGURES);
  if (figures.length + logged.scores.length === 0) return null;
  return (
    <Card title="Scores and settings">
      {logged.scores.length > 0 && (
        <table className="scores" aria-label="Scores">
          <thead>
            <tr>
              {["Metric", "Last", "Lowest", "Highest"].map((head) => (
                <th key={head} scope="col">
                  {head}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {metricsOf([logged.scores]).map(({ title, isOwn }) => (
              <tr key={title}>
                <td className="cut" title={title}>
                  {title}
                </td>
                {STATISTICS.map((key) => (
                  <td key={key} className="num">
                    {formatDigits(logged.scores.find(isOwn)?.[key] ?? NaN)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      )}
      <ul className="content figures">
        {figures.map(([name, value]) => (
          <li key={name} className="cut">
            <span className="muted">{name.replace(/^params\./, "")}</span> {formatReadable(value)}
          </li>
        ))}
      </ul>
      <ScoreNotes runs={[{ logged }]} />
    </Card>
  );
}
