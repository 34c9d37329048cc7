/** The characters of an id that are enough to tell runs apart. */
const ID_CHARS = 6;

/** Returns the workflow of a run. The id of a run is its name with a random end. */
export function workflowOf(run: string): string {
  return run.replace(/-[^-]*$/, "");
}

/** Returns the start of the random part of a run's id. The id of a scheduled run has a time instead, and needs all of it. */
export function shortId(run: string): string {
  const end = run.split("-").at(-1)!;
  return /^\d{8}t\d{6}/.test(end) ? end : end.slice(0, ID_CHARS);
}

/** Returns the parts of a task id like `RUN.STEP.2-17.1`. `undefined`: the text is no task id. */
export function parseTask(task: string): { run: string; step: string; iteration?: string } | undefined {
  const [, run, step, iteration] = /^([\w-]+-[0-9a-z]{12,26})\.([\w-]+)(?:\.([\d-]+))?\.[\d-]+$/.exec(task) ?? [];
  return run && step ? { run, step, iteration } : undefined;
}
