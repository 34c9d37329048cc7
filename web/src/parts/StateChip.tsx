import { type State, stateOf } from "./states";

/** Shows a state by its name, or one without a name, like those that only trials have. */
export function StateChip({ state }: { state: string | State }) {
  const { look, mark, label } = typeof state === "string" ? stateOf(state) : state;
  return (
    <span className={`chip ${look}`}>
      <span aria-hidden>{mark}</span>
      {label}
    </span>
  );
}
