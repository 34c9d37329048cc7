import type { ReactNode } from "react";
import { useDefinition } from "../../api/definition";
import type { RunDetail } from "../../api/schema";
import { Card } from "../../parts/Card";
import { Problem } from "../../parts/Problem";
import { Select } from "../../parts/Select";
import { CodeDiff } from "../../parts/diff/CodeDiff";
import { useUrlValue } from "../../parts/url";

interface Props {
  /** At least two, the oldest first. */
  runs: RunDetail[];
  names: string[];
}

/** The changes of the code from one run to another. By default, these are the oldest and the newest one. */
export function RunCode({ runs, names }: Props): ReactNode {
  const [from, setFrom] = useUrlValue("from");
  const [to, setTo] = useUrlValue("to");
  const before = runs.find(({ id }) => id === from) ?? runs[0]!;
  const after = runs.find(({ id }) => id === to) ?? runs.at(-1)!;
  const [old, young] = [useDefinition(before.id), useDefinition(after.id)];
  const error = old.error ?? young.error;
  const digests = [before, after].map(({ tags }) => tags?.code_digest);

  const choice = (label: string, run: RunDetail, onChange: (id: string) => void) =>
    runs.length === 2 ? (
      <b>{names[runs.indexOf(run)]}</b>
    ) : (
      <Select label={label} options={runs.map(({ id }, i) => [id, names[i]])} value={run.id} onChange={onChange} />
    );
  const pair = (
    <span className="pair soft">
      from {choice("Run before the changes", before, setFrom)} to {choice("Run after the changes", after, setTo)}
    </span>
  );
  return (
    <Card title="Code" className="run-code" actions={pair}>
      {digests.every(Boolean) && digests[0] !== digests[1] && (
        <p className="verdict">The code or its settings have changed between these runs.</p>
      )}
      {error ? (
        <Problem error={error} />
      ) : old.definition && young.definition ? (
        <CodeDiff
          key={`${before.id} ${after.id}`}
          before={{ definition: old.definition, bundle: before.bundle, holder: { run: before.id } }}
          after={{ definition: young.definition, bundle: after.bundle, holder: { run: after.id } }}
        />
      ) : (
        <p className="content muted">Comparing…</p>
      )}
    </Card>
  );
}
