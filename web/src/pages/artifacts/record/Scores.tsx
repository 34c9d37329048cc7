import type { ReactNode } from "react";
import type { ScoreView } from "../../../api/schema";
import { formatDigits } from "../../../parts/amounts";
import { STATISTICS, metricsOf } from "../../runs/scores";

/** The last, lowest and highest value of each logged metric. */
export function Scores({ scores }: { scores: ScoreView[] }): ReactNode {
  if (scores.length === 0) return null;
  return (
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
        {metricsOf([scores]).map(({ title, isOwn }) => (
          <tr key={title}>
            <td className="cut" title={title}>
              {title}
            </td>
            {STATISTICS.map((key) => (
              <td key={key} className="num">
                {formatDigits(scores.find(isOwn)?.[key] ?? NaN)}
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
