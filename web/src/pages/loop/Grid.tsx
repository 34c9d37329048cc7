import { useCallback, useEffect, useMemo, useState } from "react";
import { api } from "../../api/client";
import { useIterations } from "../../api/iterations";
import type { LoopVariable, NodeKindForEach } from "../../api/schema";
import { Card } from "../../parts/Card";
import { Problem } from "../../parts/Problem";
import { StateChip } from "../../parts/StateChip";
import { stateOf, stateOfByte } from "../../parts/states";
import { useWidth } from "../../parts/useWidth";
import { formatPlural } from "../../parts/amounts";
import { before, formatItems } from "../step/place";
import { Cells } from "./Cells";
import { token } from "../../shell/theme";
import type { Look } from "./drawCells";
import { itemsAt } from "./loops";
import { shapeOf } from "./scale";

/** Somebody who only crosses a cell does not cause a request. */
const SETTLE_MS = 80;
const NOT_STARTED = 255;

interface Props {
  run: string;
  step: string;
  loop: NodeKindForEach;
  variables: LoopVariable[];
  /** The iteration of the outer loops. */
  within: string;
  actions: React.ReactNode;
  onOpen: (iteration: string) => void;
}

/** Every iteration of a loop as a coloured cell. */
export function Grid({ run, step, loop, variables, within, actions, onOpen }: Props) {
  const [frame, width] = useWidth<HTMLDivElement>();
  const total = variables.reduce((product, { values }) => product * values, 1);
  const { data, error } = api.useQuery("get", "/v1/runs/{run}/steps/{step}/states", {
    params: { path: { run, step }, query: { within } },
    parseAs: "arrayBuffer",
  });
  const states = useMemo(() => data && new Uint8Array(data as unknown as ArrayBuffer), [data]);
  const looks = useCallback(() => looksOf(states ?? new Uint8Array()), [states]);
  // The cells have their place before the states arrive.
  const count = states?.length ?? total;
  const { columns, size } = shapeOf(count, width, variables);
  const iteration = (index: number) => [within, index].filter((part) => part !== "").join("-");
  return (
    <Card title="Every iteration" actions={actions}>
      <div className="content">
        {error && <Problem error={error} />}
        <div ref={frame}>
          {width > 0 && count > 0 && (
            <Cells
              label={`${formatPlural(count, "iteration")} of ${step}. Arrow keys move, Enter opens one`}
              count={count}
              columns={columns}
              width={Math.min(width, columns * 3 * size)}
              rowHeight={size}
              looks={looks}
              describe={(index) => (
                <Iteration
                  key={index}
                  run={run}
                  step={step}
                  iteration={iteration(index)}
                  state={states?.[index]}
                  items={itemsAt(loop, index)}
                />
              )}
              onOpen={(index) => onOpen(iteration(index))}
            />
          )}
          {count === 0 && <p className="muted">The iterations appear when the run reaches the loop.</p>}
        </div>
      </div>
    </Card>
  );
}

/** Success is quiet, so that failures stand out without their colour too. */
function looksOf(states: Uint8Array): (index: number) => Look {
  const surface = token("surface");
  const colors = {
    succeeded: `color-mix(in oklab, ${token("succeeded")} 45%, ${surface})`,
    cached: `color-mix(in oklab, ${token("cached")} 45%, ${surface})`,
    running: token("running"),
    waiting: `color-mix(in oklab, ${token("waiting")} 60%, ${surface})`,
    failed: token("failed"),
    idle: token("line"),
  };
  const looks = Array.from({ length: 256 }, (_, byte): Look => {
    const { look } = stateOf(stateOfByte(byte));
    return { color: colors[look], cross: look === "failed" ? surface : undefined };
  });
  return (index) => looks[states[index] ?? NOT_STARTED]!;
}

interface IterationProps {
  run: string;
  step: string;
  iteration: string;
  state?: number;
  items?: Record<string, unknown>;
}

/** The name and the state of the iteration that somebody points at. */
function Iteration({ run, step, iteration, state, items }: IterationProps) {
  const [isSettled, setSettled] = useState(false);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(true), SETTLE_MS);
    return () => clearTimeout(timer);
  }, []);
  const { data } = useIterations(run, step, { after: before(iteration), limit: 1 }, isSettled && !items);
  const found = data?.items.find((item) => item.iteration === iteration);
  return (
    <>
      <StateChip state={stateOfByte(state ?? NOT_STARTED)} /> {formatItems(items ?? found?.items ?? {})}
    </>
  );
}
