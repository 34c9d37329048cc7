import { api, client } from "../../api/client";
import { useIterations } from "../../api/iterations";
import { formatValue } from "../../parts/Json";
import { whereItems } from "../../parts/cel";
import { before } from "../step/place";
import type { Items } from "./loops";

interface Props {
  run: string;
  step: string;
  /** The variables of the outer loops. */
  names: string[];
  within: string;
  onChange: (within: string) => void;
}

/** Returns the variables of an iteration of the outer loops, with those of its first inner iteration. */
export function useOuterItems(run: string, step: string, within: string): Items | undefined {
  const { data } = useIterations(run, step, { after: before(`${within}-0`), limit: 1 }, within !== "");
  return within ? data?.items[0]?.items : undefined;
}

/** Chooses an iteration of the outer loops by its variables. */
export function Outer({ run, step, names, within, onChange }: Props) {
  const current = useOuterItems(run, step, within);
  const choose = async (name: string, value: unknown) => {
    const others = Object.fromEntries(
      names.flatMap((name) => (current && name in current ? [[name, current[name]]] : [])),
    );
    const found = await findOne(run, step, { ...others, [name]: value });
    onChange(found?.split("-").slice(0, -1).join("-") ?? "");
  };
  return names.map((name) => (
    <OuterVariable
      key={name}
      {...{ run, step, name }}
      value={current?.[name]}
      onChoose={(value) => (value === undefined ? onChange("") : void choose(name, value))}
    />
  ));
}

async function findOne(run: string, step: string, items: Items): Promise<string | undefined> {
  let after: string | null | undefined;
  do {
    const query = { where: whereItems(items), limit: 1, after: after ?? undefined };
    const { data } = await client.GET("/v1/runs/{run}/steps/{step}/iterations", {
      params: { path: { run, step }, query },
    });
    if (data?.items[0]) return data.items[0].iteration;
    after = data?.next;
  } while (after);
  return undefined;
}

interface VariableProps {
  run: string;
  step: string;
  name: string;
  value: unknown;
  onChoose: (value: unknown) => void;
}

function OuterVariable({ run, step, name, value, onChoose }: VariableProps) {
  const { data } = api.useQuery("get", "/v1/runs/{run}/steps/{step}/matrix", {
    params: { path: { run, step }, query: { x: name } },
  });
  const values = data?.x.values ?? [];
  const chosen = values.findIndex((other) => formatValue(other) === formatValue(value ?? null));
  return (
    <label className="outer">
      {name}
      <select className="field" value={chosen} onChange={(event) => onChoose(values[Number(event.target.value)])}>
        <option value={-1}>all</option>
        {values.map((value, i) => (
          <option key={i} value={i}>
            {formatValue(value)}
          </option>
        ))}
      </select>
    </label>
  );
}
