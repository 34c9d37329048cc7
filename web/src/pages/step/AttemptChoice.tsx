import { Select } from "../../parts/Select";
import { useUrlValue } from "../../parts/url";
import type { Execution } from "./place";

/** Chooses the attempt, and in a gang the task, whose log and report are shown. */
export function AttemptChoice({ execution: { attempts, mates = [] } }: { execution: Execution }) {
  const [attempt, setAttempt] = useUrlValue("attempt");
  const [rank, setRank] = useUrlValue("rank");
  const numbers = Array.from({ length: attempts }, (_, i) => attempts - i);
  return (
    <>
      <Select
        label="Attempt"
        options={numbers.map((number) => [number, `Attempt ${number}`])}
        value={Number(attempt) || attempts}
        onChange={setAttempt}
        isSmall
      />
      {mates.length > 0 && (
        <Select
          label="Task"
          options={["", ...mates].map((host, i) => [i, `Task ${i} ${host}`])}
          value={rank || "0"}
          onChange={setRank}
          isSmall
        />
      )}
    </>
  );
}
