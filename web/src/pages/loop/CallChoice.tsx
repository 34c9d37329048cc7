import type { ReactNode } from "react";
import { useIterations } from "../../api/iterations";
import { Button } from "../../parts/Button";
import { before } from "../step/place";

interface Props {
  run: string;
  step: string;
  call: number;
  onChange: (within: string) => void;
}

/** Chooses one call of a `map` or a search, if a dynamic function has made several. */
export function CallChoice({ run, step, call, onChange }: Props): ReactNode {
  const { data } = useIterations(run, step, { after: before(`${call + 1}-0`), limit: 1 });
  const next = data?.items[0]?.iteration.split("-")[0];
  return (
    <>
      {call > 0 && <Button onClick={() => onChange(String(call - 1))}>Previous call</Button>}
      {next && <Button onClick={() => onChange(next)}>Next call</Button>}
    </>
  );
}
