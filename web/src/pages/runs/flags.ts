const partsOf = (command: unknown) => (typeof command === "string" ? command.split(/ (?=-[^\d.]|\S*=)/) : undefined);

/** Returns the parts of a command that not all commands have. A part begins at a word like `--lr` or `lr=1`. */
export function ownFlags(command: unknown, all: unknown[]): string {
  const others = all.map(partsOf);
  const isOwn = (part: string) => others.some((other) => other?.includes(part) === false);
  return (partsOf(command) ?? []).filter(isOwn).join(" ");
}
