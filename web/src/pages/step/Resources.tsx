import type { Step, StepView } from "../../api/schema";
import { Fact } from "../../parts/Fact";
import { Duration, Time } from "../../parts/Time";
import { formatBytes, formatCpus } from "../../parts/amounts";
import { formatDuration } from "../../parts/durations";
import type { Execution } from "./place";

interface Props {
  settings: Step;
  step: StepView;
  execution: Execution;
}

/** What the step asked for and what it used. */
export function Resources({ settings: { resources, gang }, step, execution }: Props) {
  const { asked, host, mates = [], pool, started_at, finished_at } = execution;
  const { usage, iterations } = step;
  const memory = asked?.mem_bytes ?? resources?.mem;
  const cpus = asked?.cpu_millis ?? resources?.cpus;
  const seconds = usage && usage.cpu_ms.median / Math.max(usage.wall_ms.median, 1);
  return (
    <dl className="facts content num">
      {memory !== undefined && (
        <Fact name="Memory">
          {usage && <Used share={usage.peak_rss_bytes.max / memory} />}
          {usage
            ? `${formatBytes(usage.peak_rss_bytes.max)} of ${formatBytes(memory)}`
            : `asks for ${formatBytes(memory)}`}
        </Fact>
      )}
      {cpus !== undefined && (
        <Fact name="Processor">
          {typeof seconds === "number" && <Used share={(1000 * seconds) / cpus} />}
          {typeof seconds === "number"
            ? `${seconds.toFixed(2)} of ${formatCpus(cpus)}`
            : `asks for ${formatCpus(cpus)}`}
        </Fact>
      )}
      {Boolean(resources?.gpus) && <Fact name="GPUs">{resources?.gpus}</Fact>}
      {usage?.gpu_busy_percent && usage.gpu_peak_bytes && (
        <Fact name="GPU use">
          <Used share={usage.gpu_busy_percent.median / 100} />
          {usage.gpu_busy_percent.median}% busy, {formatBytes(usage.gpu_peak_bytes.max)}
        </Fact>
      )}
      {asked && <Fact name="Adapted">{asked.why}</Fact>}
      {started_at && (
        <Fact name="Started">
          <Time at={started_at} />
        </Fact>
      )}
      {started_at && (
        <Fact name="Time">
          <Duration from={started_at} to={finished_at} />
        </Fact>
      )}
      {iterations && usage && (
        <Fact name="All iterations">
          {formatDuration(usage.wall_ms.min)} to {formatDuration(usage.wall_ms.max)}, half below{" "}
          {formatDuration(usage.wall_ms.median)}
        </Fact>
      )}
      {host && <Fact name={gang ? "Agents" : "Agent"}>{[host, ...mates].join(", ")}</Fact>}
      {pool && <Fact name="Pool">{pool}</Fact>}
    </dl>
  );
}

function Used({ share }: { share: number }) {
  const look = share > 0.9 ? "s-waiting" : "s-running";
  return (
    <span className="strip" aria-hidden>
      <i className={look} style={{ width: `${Math.min(100 * share, 100)}%` }} />
    </span>
  );
}
