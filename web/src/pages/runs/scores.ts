import type { ScoreView } from "../../api/schema";
import { sortMetrics } from "../../parts/plot/lines";

export const STATISTICS = ["last", "min", "max"] as const;

/** A logged metric of some runs. */
export interface Metric {
  /** It begins with the step if several steps of one run log this metric. */
  title: string;
  isOwn: (score: ScoreView) => boolean;
  /** Whether most curves end nearer to their lowest value than to their highest. */
  falls: boolean;
}

/** Returns the metrics in the scores of some runs. */
export function metricsOf(runs: ScoreView[][]): Metric[] {
  const shared = new Set<string>();
  for (const scores of runs) {
    const seen = new Set<string>();
    for (const { name } of scores) (seen.has(name) ? shared : seen).add(name);
  }
  const titleOf = ({ step, name }: ScoreView) => (shared.has(name) ? `${step}.${name}` : name);
  const votes = new Map<string, number>();
  for (const score of runs.flat()) {
    const vote = Math.sign((score.min ?? NaN) + (score.max ?? NaN) - 2 * (score.last ?? NaN)) || 0;
    votes.set(titleOf(score), (votes.get(titleOf(score)) ?? 0) + vote);
  }
  const titles = sortMetrics([...votes.keys()]);
  return titles.map((title) => ({ title, isOwn: (score) => titleOf(score) === title, falls: votes.get(title)! >= 0 }));
}
