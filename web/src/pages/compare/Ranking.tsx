import type { ReactNode } from "react";
import { Link } from "wouter";
import { Card } from "../../parts/Card";
import { colorOf } from "../../parts/plot/lines";
import { useUrlValue } from "../../parts/url";
import { columnOf } from "../runs/columns";
import { type Experiment, fieldsOf, sortRuns } from "../runs/fields";
import { ScoreNotes } from "../runs/ScoreNotes";

const metricOf = (id: string) => id.slice(id.indexOf(":"));

/** The logged metrics, with a row for each run. */
export function Ranking({ runs, names }: { runs: Experiment[]; names: string[] }): ReactNode {
  const [sort, setSort] = useUrlValue("sort");
  const metrics = fieldsOf(runs).filter(({ group }) => group === "Metrics");
  // A metric with a single value needs no minimum and no maximum.
  const fields = metrics.filter(({ id }) => {
    const own = metrics.filter((other) => metricOf(other.id) === metricOf(id));
    return id.startsWith("last:") || runs.some((run) => new Set(own.map(({ valueOf }) => valueOf(run))).size > 1);
  });
  if (fields.length === 0) return null;
  const sorted = fields.find(({ id }) => sort === id || sort === `-${id}`);
  const rows = sorted ? sortRuns(runs, sorted, sort !== sorted.id) : runs;
  const columns = fields.map((field) => columnOf(field, runs, sort, setSort).column);
  return (
    <Card title="Metrics">
      <div className="scroll ranking" tabIndex={0} role="region" aria-label="Table of metrics">
        <table>
          <thead>
            <tr>
              <th scope="col" className="name">
                Run
              </th>
              {columns.map(({ head, title, order }) => (
                <th key={head} scope="col" aria-sort={order}>
                  {title}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.map((run) => (
              <tr key={run.id}>
                <th scope="row" className="name">
                  <i className="swatch" style={{ background: colorOf(runs.indexOf(run)) }} />
                  <Link href={`/runs/${run.id}`} title={run.id}>
                    {names[runs.indexOf(run)]}
                  </Link>
                </th>
                {columns.map(({ head, cell }) => (
                  <td key={head} className="num">
                    {cell(run)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      <ScoreNotes runs={runs} />
    </Card>
  );
}
