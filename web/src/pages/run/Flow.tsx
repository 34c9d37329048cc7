import { useEffect, useMemo, useRef } from "react";
import { Link, useSearchParams } from "wouter";
import type { Definition, Iterations, Node, RunDetail, StepView } from "../../api/schema";
import { StateStrip } from "../../parts/StateStrip";
import { Duration } from "../../parts/Time";
import { isFunction } from "../../parts/dynamic";
import { stateOf, stepState } from "../../parts/states";
import { useWidth } from "../../parts/useWidth";
import { selectStep, stepsIn } from "../step/place";
import { type Box, draw } from "./layout";
import "./flow.css";
import { formatCount, formatPlural } from "../../parts/amounts";

const NARROW_PX = 560;

interface Props {
  definition: Definition;
  run: RunDetail;
  selected?: string;
}

/** The workflow as its author wrote it, with the state of each step. */
export function Flow({ definition, run, selected }: Props) {
  const [frame, width] = useWidth<HTMLDivElement>();
  const drawing = useMemo(() => draw(definition, width, width < NARROW_PX), [definition, width]);
  const steps = new Map(run.steps.map((step) => [step.name, step]));
  const panel = useRef<HTMLDivElement>(null);
  const isLarge = width > 0 && drawing.width > width;
  useEffect(() => {
    if (isLarge && panel.current) reveal(panel.current);
  }, [isLarge, selected]);
  return (
    <div ref={panel} className={isLarge ? "flow large" : "flow"}>
      <div ref={frame} />
      <div className="drawing" style={{ width: drawing.width, height: drawing.height }}>
        {width > 0 &&
          drawing.boxes.map((box, i) => (
            <FlowBox key={i} box={box} run={run} steps={steps} definition={definition} selected={selected} />
          ))}
        <svg width={drawing.width} height={drawing.height} aria-hidden>
          <marker id="tip" viewBox="0 0 6 8" refX="6" refY="4" markerWidth="6" markerHeight="8" orient="auto">
            <path d="M0,0 L6,4 L0,8 z" />
          </marker>
          {drawing.arrows.map((arrow, i) => (
            <polyline key={i} points={arrow.join(" ")} markerEnd="url(#tip)" />
          ))}
        </svg>
      </div>
    </div>
  );
}

/** Scrolls a large drawing to the selected step, or else to the first one. The page itself does not move. */
function reveal(panel: HTMLElement): void {
  const step = panel.querySelector(".step[aria-current]") ?? panel.querySelector(".step");
  if (!step) return;
  const [outer, inner] = [panel.getBoundingClientRect(), step.getBoundingClientRect()];
  if (inner.left >= outer.left && inner.right <= outer.right && inner.top >= outer.top && inner.bottom <= outer.bottom)
    return;
  panel.scrollBy(
    (inner.left + inner.right - outer.left - outer.right) / 2,
    (inner.top + inner.bottom - outer.top - outer.bottom) / 2,
  );
}

interface BoxProps extends Props {
  box: Box;
  steps: Map<string, StepView>;
}

function FlowBox({ box: { x, y, width, height, content }, run, steps, definition, selected }: BoxProps) {
  const style = { left: x, top: y, width, height };
  if (content === "branches") return <div className="branches" style={style} />;
  if ("step" in content) {
    const step = steps.get(content.step.name);
    return <div style={style}>{step && <StepBox step={step} run={run} isSelected={step.name === selected} />}</div>;
  }
  const inside = stepsIn(definition, content.group).flatMap((name) => steps.get(name) ?? []);
  const [first] = inside;
  const label = content.label + progress(content.group, inside);
  return (
    <div className="group" style={style}>
      <span className="label cut" title={content.label}>
        {first?.iterations ? <Link href={`/runs/${run.id}/loops/${first.name}`}>{label}</Link> : label}
      </span>
      {"for_each" in content.group.kind && <StateStrip iterations={sum(inside)} />}
    </div>
  );
}

function StepBox({ step, run, isSelected }: { step: StepView; run: RunDetail; isSelected: boolean }) {
  const [params] = useSearchParams();
  const { look, mark, label } = stateOf(stepState(step));
  return (
    <Link
      href={`/runs/${run.id}?${selectStep(params, step.name)}`}
      replace
      className={`step ${look}`}
      aria-current={isSelected || undefined}
    >
      <b className="cut">{step.title}</b>
      <small className="cut">
        <span aria-hidden>{mark}</span> <span className="hidden">{label}, </span>
        <Detail step={step} run={run} />
      </small>
    </Link>
  );
}

/** The most useful fact about a step in a few characters. */
function Detail({ step, run }: { step: StepView; run: RunDetail }) {
  const { iterations, started_at, finished_at, kind } = step;
  const state = stepState(step);
  const percent = run.live.find((attempt) => attempt.step === step.name)?.percent;
  if (["waiting", "activated"].includes(state)) return kind;
  if (iterations?.total && !(state === "approval" && run.steps.some(isFunction))) {
    const { total, succeeded, failed } = iterations;
    if (succeeded === total && run.steps.some(isFunction)) return formatPlural(total, "call");
    const part = failed > 0 ? `${formatCount(failed)} failed` : formatCount(succeeded);
    return `${part} of ${formatCount(total)}`;
  }
  if (state === "running" && typeof percent === "number") return `${kind} · ${percent} %`;
  if (!started_at || ["waiting", "idle"].includes(stateOf(state).look)) return stateOf(state).label;
  return (
    <>
      {kind} · <Duration from={started_at} to={finished_at} isRough />
    </>
  );
}

function sum(steps: StepView[]): Iterations {
  const total = { total: 0, succeeded: 0, failed: 0, running: 0 };
  for (const { iterations } of steps) {
    if (!iterations) continue;
    total.total += iterations.total;
    total.succeeded += iterations.succeeded;
    total.failed += iterations.failed;
    total.running += iterations.running;
  }
  return total;
}

function progress({ kind }: Node, inside: StepView[]): string {
  const [step] = inside;
  if ("repeat" in kind && step?.round) return ` · round ${step.round} of ${kind.repeat.max_rounds}`;
  if ("for_each" in kind && step?.iterations?.total) return ` · ${formatCount(step.iterations.total)}`;
  return "";
}
