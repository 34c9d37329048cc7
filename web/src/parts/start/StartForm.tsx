import { type FormEvent, type KeyboardEvent, useState } from "react";
import { useLocation } from "wouter";
import type { Param, RunDetail } from "../../api/schema";
import { Button } from "../Button";
import { Dialog } from "../Dialog";
import { Problem } from "../Problem";
import { formatValue } from "../Json";
import { withoutTags } from "../values";
import { Kept } from "./Kept";
import { NO_OPTIONS, StartOptions } from "./StartOptions";
import { choicesOf, parseParam } from "./parseParam";
import { useStart } from "./useStart";
import "./start.css";

interface Props {
  workflow: string;
  /** The run to repeat. Its values fill the form. */
  again?: RunDetail;
  onClose: () => void;
}

/** Starts a run of a registered workflow, or repeats a run. The fields come from the parameters. */
export function StartForm({ workflow, again, onClose }: Props) {
  const [, navigate] = useLocation();
  const [wrong, setWrong] = useState<Record<string, string>>({});
  const [wantsNewest, setWantsNewest] = useState(false);
  const [options, setOptions] = useState(NO_OPTIONS);
  const { definition, earlier, newest, start, isPending, error } = useStart(workflow, again, wantsNewest, (id) => {
    onClose();
    navigate(`/runs/${id}`);
  });

  const values = earlier ?? {};
  const params = (earlier && definition?.params) ?? [];
  const command = wantsNewest ? undefined : again?.tags?.command;
  const submit = (event: FormEvent<HTMLFormElement>) => {
    event.preventDefault();
    const given: Record<string, unknown> = {};
    const mistakes: Record<string, string> = {};
    for (const param of params) {
      const text = (event.currentTarget.elements.namedItem(param.name) as HTMLTextAreaElement).value;
      const hasValue = param.name in values || param.default !== undefined || param.optional;
      // Without a value, the coordinator takes the one that the earlier run was given, or else the default.
      if (hasValue && text === initialText(param, values[param.name])) continue;
      const parsed = parseParam(param, text);
      if ("mistake" in parsed) mistakes[param.name] = parsed.mistake;
      else if (parsed.value !== undefined) given[param.name] = parsed.value;
    }
    setWrong(mistakes);
    const [first] = Object.keys(mistakes);
    if (first) (event.currentTarget.elements.namedItem(first) as HTMLElement).focus();
    else start(given, options);
  };

  return (
    <Dialog title={`Run ${workflow}${again ? " again" : ""}`} onClose={onClose}>
      <form onSubmit={submit} noValidate className="start">
        <div className="content">
          {definition?.doc && <p className="soft">{definition.doc}</p>}
          {again && <Kept run={again} version={wantsNewest ? newest : undefined} isForced={options.force} />}
          {command && <code>{command}</code>}
          {params.map((param) => (
            <Field
              key={param.name}
              param={param}
              value={values[param.name]}
              mistake={wrong[param.name]}
              hasOtherCode={wantsNewest}
            />
          ))}
          {definition && !command && params.length === 0 && <p className="muted">This workflow has no parameters.</p>}
          <StartOptions value={options} onChange={setOptions} hasTrigger={typeof again?.version === "number"} />
          {again && newest !== undefined && newest !== again.version && (
            <label className="soft">
              <input type="checkbox" checked={wantsNewest} onChange={(it) => setWantsNewest(it.target.checked)} />
              Use the deployed version {newest} instead of the code of this run
            </label>
          )}
          {Boolean(error) && <Problem error={error} />}
        </div>
        <footer>
          <Button onClick={onClose}>Back</Button>
          <Button type="submit" look="primary" busy={isPending || !definition || !earlier}>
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
  /** Whether the parameter is of other code than the value, so that its default can replace the value. */
  hasOtherCode: boolean;
}

function initialText(param: Param, value: unknown): string {
  const initial = withoutTags(value === undefined ? param.default : value);
  if (initial === undefined || initial === null) return "";
  const choice = choicesOf(param)?.find(([, it]) => formatValue(withoutTags(it)) === formatValue(initial));
  // A text area has no other ends of lines.
  return choice?.[0] ?? formatValue(initial).replace(/\r\n?/g, "\n");
}

/** Enter starts the run while a field has one line. Shift and Enter adds a line. */
function submitAtEnter(event: KeyboardEvent<HTMLTextAreaElement>) {
  const { value, form } = event.currentTarget;
  if (event.key !== "Enter" || event.shiftKey || event.nativeEvent.isComposing || value.includes("\n")) return;
  event.preventDefault();
  form?.requestSubmit();
}

function Field({ param, value, mistake, hasOtherCode }: FieldProps) {
  const { name, type, doc, default: preset, optional, declared } = param;
  const label = declared?.name ?? type;
  const isRequired = preset === undefined && !optional;
  const text = initialText(param, value);
  const presetText = initialText(param, undefined);
  const choices = choicesOf(param)?.map(([choice]) => choice);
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
        {choices ? (
          <select {...shared}>
            {(isRequired || optional) && <option value="">{optional ? "none" : "choose…"}</option>}
            {[...new Set([...choices, text])].filter(Boolean).map((it) => (
              <option key={it}>{it}</option>
            ))}
          </select>
        ) : type === "int" || type === "float" ? (
          <input {...shared} inputMode="decimal" autoComplete="off" spellCheck={false} />
        ) : (
          <textarea
            {...shared}
            rows={Math.min(8, text.split("\n").length)}
            spellCheck={false}
            onKeyDown={submitAtEnter}
          />
        )}
      </label>
      <p id={`${name}-help`}>
        {mistake && <span className="error">{mistake} </span>}
        <span className="muted">{doc}</span>
        {hasOtherCode && !isRequired && presetText !== text && (
          <span className="soft">
            {" "}
            If the earlier run used its default, an unchanged field gets the new default: {presetText || "none"}
          </span>
        )}
      </p>
    </div>
  );
}
