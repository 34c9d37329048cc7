import { useState } from "react";
import { Link } from "wouter";
import type { RunDetail } from "../../api/schema";
import { Button } from "../../parts/Button";
import { Card } from "../../parts/Card";
import { FileName } from "../../parts/FileName";
import { Json } from "../../parts/Json";
import { StateChip } from "../../parts/StateChip";
import { formatAbsolute } from "../../parts/Time";
import { formatDuration } from "../../parts/durations";
import { type Row, differs, rowsOf } from "./rows";

interface Props {
  runs: RunDetail[];
  names: string[];
  onRemove: (id: string) => void;
}

/** A column for each run, and a row for each fact that is not the same in all of them. */
export function Differences({ runs, names, onRemove }: Props) {
  const [showsAll, setShowsAll] = useState(false);
  const versions = runs.map((run) => run.version);
  const rows: Row[] = [{ section: "Run", name: "version", kind: "version", values: versions }, ...rowsOf(runs)];
  const different = rows.filter(differs);
  const shown = showsAll ? rows : different;
  const sections = [...new Set(shown.map((row) => row.section))];
  const equal = rows.length - different.length;
  return (
    <Card
      title="Differences"
      actions={
        <Button look="quiet" aria-pressed={showsAll} onClick={() => setShowsAll(!showsAll)}>
          {showsAll ? "Hide" : "Show"} {equal} equal {equal === 1 ? "value" : "values"}
        </Button>
      }
    >
      <div className="scroll" tabIndex={0} role="region" aria-label="Differences">
        <table style={{ minWidth: 110 + 130 * runs.length }}>
          <thead>
            <tr>
              <td className="name" />
              {runs.map((run, i) => (
                <th key={run.id} scope="col">
                  <Link href={`/runs/${run.id}`} title={formatAbsolute(run.created_at)}>
                    {names[i]}
                  </Link>
                  {runs.length > 2 && (
                    <Button look="quiet" aria-label={`Remove the run of ${names[i]}`} onClick={() => onRemove(run.id)}>
                      ✕
                    </Button>
                  )}
                </th>
              ))}
            </tr>
          </thead>
          {sections.map((section) => (
            <tbody key={section}>
              <tr className="section">
                <th scope="rowgroup" colSpan={runs.length + 1}>
                  <span>{section}</span>
                </th>
              </tr>
              {shown
                .filter((row) => row.section === section)
                .map((row) => (
                  <tr key={`${row.kind} ${row.name}`}>
                    <th scope="row" className="name">
                      <FileName name={row.name} />
                    </th>
                    {row.values.map((value, i) => (
                      <td key={i}>
                        <Value row={row} value={value} first={row.values[0]} />
                      </td>
                    ))}
                  </tr>
                ))}
            </tbody>
          ))}
        </table>
      </div>
      {shown.length === 0 && <p className="content muted">These runs have the same parameters, results and outputs.</p>}
    </Card>
  );
}

function Value({ row: { section, kind, name }, value, first }: { row: Row; value: unknown; first: unknown }) {
  if (value === undefined || value === null) return <span className="muted">–</span>;
  if (kind === "version") return `v${value}`;
  if (kind === "state") return <StateChip state={String(value)} />;
  const text =
    kind === "duration" ? (
      <span className="num">{formatDuration(Number(value))}</span>
    ) : (
      <Json value={value} label={name} />
    );
  return (
    <>
      {text} {section !== "Parameters" && <Change value={value} first={first} />}
    </>
  );
}

/** How far a number is from the one in the first column. */
function Change({ value, first }: { value: unknown; first: unknown }) {
  if (typeof value !== "number" || typeof first !== "number" || value === first || first === 0) return null;
  const percent = (100 * (value - first)) / Math.abs(first);
  const digits = Math.abs(percent) < 10 ? 1 : 0;
  return (
    <span className="muted num">
      {percent > 0 ? "+" : "−"}
      {Math.abs(percent).toFixed(digits)} %
    </span>
  );
}
