import { type FormEvent, useState } from "react";
import { useLocation } from "wouter";
import type { Param, RunDetail } from "../../api/schema";
import { Button } from "../Button";
import { Dialog } from "../Dialog";
import { Problem } from "../Problem";
import { formatValue } from "../Json";
import { withoutTags } from "../values";
import { parseParam } from "./parseParam";
import { useStart } from "./useStart";
import "./start.css";

interface Props {
  workflow: string;
  /** The run to repeat. The new one gets its code, and its values fill the form. */
  again?: RunDetail;
  onClose: () => void;
}

/** Starts a run of a registered workflow, or repeats a run. The fields come from the parameters. */
export function StartForm({ workflow, again, onClose }: Props) {
  const [, navigate] = useLocation();
  const [wrong, setWrong] = useState<Record<string, string>>({});
  const [wantsNewest, setWantsNewest] = useState(false);
  const { definition, newest, start, isPending, error } = useStart(workflow, wantsNewest ? undefined : again, (id) => {
    onClose();
    navigate(`/runs/${id}`);
  });

  const values = again?.params ?? {};
  const params = definition?.params ?? [];
  const command = wantsNewest ? undefined : again?.tags?.command;
  const submit = (event: FormEvent<HTMLFormElement>) => {
    event.preventDefault();
    const form = new FormData(event.currentTarget);
    const given: Record<string, unknown> = {};
    const mistakes: Record<string, string> = {};
    for (const param of params) {
      const text = String(form.get(param.name) ?? "");
      const isUnchanged = param.declared && text !== "" && text === initialText(param, values[param.name]);
      const parsed = isUnchanged ? { value: values[param.name] ?? undefined } : parseParam(param, text);
      if ("mistake" in parsed) mistakes[param.name] = parsed.mistake;
      else if (parsed.value !== undefined) given[param.name] = parsed.value;
    }
    setWrong(mistakes);
    const [first] = Object.keys(mistakes);
    if (first) (event.currentTarget.elements.namedItem(first) as HTMLElement).focus();
    else start(given, form.has("force:"));
  };

  return (
    <Dialog title={<>Run {workflow}</>} onClose={onClose}>
      <form onSubmit={submit} noValidate className="start">
        <div className="content">
          {definition?.doc && <p className="soft">{definition.doc}</p>}
          {command && <code>{command}</code>}
          {params.map((param) => (
            <Field key={param.name} param={param} value={values[param.name]} mistake={wrong[param.name]} />
          ))}
          {definition && !command && params.length === 0 && <p className="muted">This workflow has no parameters.</p>}
          {/* Names of parameters have no colon. */}
          <label className="check">
            <input type="checkbox" name="force:" /> Run all steps, even if their artifacts exist
          </label>
          {again && newest !== undefined && newest !== again.version && (
            <label className="check">
              <input type="checkbox" checked={wantsNewest} onChange={(it) => setWantsNewest(it.target.checked)} /> Use
              the deployed version {newest} instead of the code of this run
            </label>
          )}
          {Boolean(error) && <Problem error={error} />}
        </div>
        <footer>
          <Button onClick={onClose}>Back</Button>
          <Button type="submit" look="primary" busy={isPending || !definition}>
            Start the run
          </Button>
        </footer>
      </form>
    </Dialog>
  );
}

interface FieldProps {
  param: Param;
  value: unknown;
  mistake?: string;
}

function initialText(param: Param, value: unknown): string {
  const initial = value ?? param.default;
  return initial === undefined ? "" : formatValue(param.declared ? withoutTags(initial) : initial);
}

function Field({ param, value, mistake }: FieldProps) {
  const { name, type, doc, default: preset, optional, declared } = param;
  const label = declared?.name ?? type;
  const isRequired = preset === undefined && !optional;
  const text = initialText(param, value);
  const shared = {
    name,
    defaultValue: text,
    className: "field",
    "aria-invalid": mistake ? true : undefined,
    "aria-describedby": `${name}-help`,
  };
  return (
    <div className="param">
      <label>
        <b>{name}</b> <span className="muted">{isRequired ? `${label}, required` : label}</span>
        {type === "bool" ? (
          <select {...shared}>
            {isRequired && <option value="">choose…</option>}
            <option>true</option>
            <option>false</option>
          </select>
        ) : type === "list" || type === "any" ? (
          <textarea {...shared} rows={Math.min(6, text.split("\n").length + 1)} spellCheck={false} />
        ) : (
          <input {...shared} inputMode={type === "string" ? "text" : "decimal"} autoComplete="off" spellCheck={false} />
        )}
      </label>
      <p id={`${name}-help`}>
        {mistake && <span className="error">{mistake} </span>}
        <span className="muted">{doc}</span>
      </p>
    </div>
  );
}
