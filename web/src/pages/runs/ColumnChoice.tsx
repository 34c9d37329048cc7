import { type ReactNode, useState } from "react";
import { Button } from "../../parts/Button";
import { Dialog } from "../../parts/Dialog";
import { SearchField } from "../../parts/SearchField";
import { formatCount } from "../../parts/amounts";
import type { Field } from "./fields";

const GROUPS = ["Run", "Parameters", "Metrics", "Results"] as const;
const MAX_LISTED = 100;

interface Props {
  fields: Field[];
  shown: Field[];
  /** `undefined`: the page chooses. */
  onChange: (shown: Field[] | undefined) => void;
  onClose: () => void;
}

/** Chooses the columns of the table of runs. */
export function ColumnChoice({ fields, shown, onChange, onClose }: Props): ReactNode {
  const [search, setSearch] = useState("");
  const found = fields.filter(({ title }) => title.toLowerCase().includes(search.trim().toLowerCase()));
  const toggle = (field: Field) => onChange(fields.filter((other) => shown.includes(other) !== (other === field)));
  return (
    <Dialog title="Columns" onClose={onClose}>
      <div className="content form column-choice">
        <SearchField label="Find a column" value={search} onChange={setSearch} />
        {GROUPS.map((group) => {
          const members = found.filter((field) => field.group === group);
          if (members.length === 0) return null;
          return (
            <fieldset key={group} className="options">
              <legend>{group}</legend>
              {members.slice(0, MAX_LISTED).map((field) => (
                <label key={field.id} className="cut" title={field.title}>
                  <input type="checkbox" checked={shown.includes(field)} onChange={() => toggle(field)} />
                  {field.title}
                </label>
              ))}
              {members.length > MAX_LISTED && (
                <span className="muted">and {formatCount(members.length - MAX_LISTED)} more</span>
              )}
            </fieldset>
          );
        })}
        {found.length === 0 && <p className="muted">No column matches</p>}
      </div>
      <footer>
        <Button onClick={() => onChange(undefined)}>Reset</Button>
        <Button look="primary" onClick={onClose}>
          Done
        </Button>
      </footer>
    </Dialog>
  );
}
