import { Link } from "wouter";
import { useDefinition } from "../../api/definition";
import type { StepView } from "../../api/schema";
import { StateStrip } from "../../parts/StateStrip";
import { formatPlural } from "../../parts/amounts";
import { isCalls } from "../../parts/dynamic";
import { stepNamed } from "./place";

/** The way to all iterations of a step in a loop. */
export function LoopSummary({ run, step: { name, iterations } }: { run: string; step: StepView }) {
  const { definition } = useDefinition(run);
  const isSearch = Boolean(definition && stepNamed(definition, name)?.search);
  if (!iterations) return null;
  return (
    <div className="loop-summary">
      <StateStrip iterations={iterations} />
      <Link href={`/runs/${run}/loops/${name}`} className="btn">
        {iterations.total > 1 && "All "}
        {formatPlural(iterations.total, isSearch ? "trial" : definition?.nodes.some(isCalls) ? "call" : "iteration")}
      </Link>
    </div>
  );
}
