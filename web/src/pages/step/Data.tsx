import { Suspense, lazy } from "react";
import type { Step } from "../../api/schema";
import { Folded } from "../../parts/Folded";
import { Json } from "../../parts/Json";
import { Problem } from "../../parts/Problem";
import { commandOf } from "../../parts/command";
import { isInherited, isInternalProgram } from "../../parts/internals";
import { fileOf, filesIn, flatten, storedUrl } from "../../parts/values";
import type { Execution } from "./place";
import { useInputs } from "./useInputs";

const ContentView = lazy(() => import("../artifacts/ContentView").then((module) => ({ default: module.ContentView })));

/** Further files of a step have only links. */
const MAX_PREVIEWS = 6;

/** Returns whether the results of a step say more than its log. */
export const hasResults = ({ outputs, iteration }: Execution) =>
  iteration ? filesIn(outputs).length > 0 : Object.values(outputs).some((value) => value !== null);

/** The values that a step gets and returns. The files that it returns have a preview. */
export function Data({ settings, execution, isCall }: { settings: Step; execution: Execution; isCall: boolean }) {
  const {
    inputs = {},
    open = [],
    params = {},
    env = {},
    artifacts = {},
    program = {},
    internals = {},
    error,
  } = useInputs(settings, execution);
  const [ownInputs, mesonInputs] = split(inputs, isInherited);
  const command = commandOf(settings);
  const [ownProgram, mesonProgram] = command && isInternalProgram(command) ? [{}, program] : [program, {}];
  return (
    <div className="content data">
      <Values
        title="Outputs"
        values={execution.outputs}
        empty={execution.finished_at ? "No outputs" : "No outputs yet"}
        hasPreviews
      />
      {error && <Problem error={error} />}
      <Values title="Artifacts" values={artifacts} />
      {(!isCall || execution.iteration?.includes("-")) && <Values title="Loop variables" values={execution.items} />}
      <Values title="Inputs" values={ownInputs} />
      {open.length > 0 && (
        <p className="muted">
          Shown as written: {open.join(", ")}. Such a value is calculated, comes from{" "}
          {isCall ? "the call of a map or a search" : "a long loop"}, or does not exist yet.
        </p>
      )}
      <Values title="Parameters of the run" values={params} />
      <Values title="Environment" values={env} />
      <Values title="Program" values={ownProgram} />
      {Object.keys({ ...mesonInputs, ...internals, ...mesonProgram }).length > 0 && (
        <Folded>
          <Values title="From earlier scripts" values={mesonInputs} />
          <Values title="Settings of Meson" values={internals} />
          <Values title="Program" values={mesonProgram} />
        </Folded>
      )}
    </div>
  );
}

/** Returns the values of the user, and the internal ones. */
function split(values: Record<string, unknown>, isInternal: (name: string) => boolean) {
  const part = (wanted: boolean) =>
    Object.fromEntries(Object.entries(values).filter(([name]) => isInternal(name) === wanted));
  return [part(false), part(true)] as const;
}

interface ValuesProps {
  title: string;
  values: Record<string, unknown>;
  /** Shown if there are no values. Without it, the title is hidden too. */
  empty?: string;
  hasPreviews?: boolean;
}

export function Values({ title, values, empty, hasPreviews }: ValuesProps) {
  const entries = flatten(values);
  if (entries.length === 0 && !empty) return null;
  const shown = hasPreviews ? filesIn(values).filter(({ name }) => !/\/|\.pickle$/.test(name)) : [];
  const previews = new Set(shown.slice(0, MAX_PREVIEWS));
  return (
    <section>
      <h3>{title}</h3>
      {entries.length === 0 && <p className="muted">{empty}</p>}
      <dl className="facts">
        {entries.map(([name, value], i) => (
          <div key={i}>
            <dt>{name}</dt>
            <dd>
              <Json value={value} label={name} />
            </dd>
            {filesIn(value)
              .filter((file) => previews.has(file))
              .map((file, i) => (
                <dd key={i} className="wide">
                  {!fileOf(value) && <p className="muted">{file.name}</p>}
                  <Suspense>
                    <ContentView source={{ ...file, url: storedUrl(file.digest), start: 0 }} isBrief />
                  </Suspense>
                </dd>
              ))}
          </div>
        ))}
      </dl>
    </section>
  );
}
