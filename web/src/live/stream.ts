/** What has changed since the last update. */
export interface Changes {
  /** Some changes are unknown, so everything may have changed. */
  everything: boolean;
  /** Runs that were created or have another state. */
  runs: string[];
  /** Watched runs with new events. */
  steps: string[];
  workflows: string[];
}

export interface Update {
  connected: boolean;
  changes?: Changes;
}

export type Listener = (update: Update) => void;

const BATCH_MS = 250;
const RETRY_MS = 3000;
/** The API accepts no more. */
const MAX_WATCHED = 50;

/** One connection to `/v1/stream` for several listeners. */
export class Stream {
  private listeners = new Map<Listener, string[]>();
  private source?: EventSource;
  private position = "";
  private connected = false;
  /** False after an error response, because the stream refuses to watch a run that was deleted. */
  private watchesRuns = true;
  private runs = new Set<string>();
  private steps = new Set<string>();
  private workflows = new Set<string>();
  private everything = false;
  private batch?: ReturnType<typeof setTimeout>;
  private retry?: ReturnType<typeof setTimeout>;

  /** Sets the runs whose steps a listener watches. `null` removes the listener. */
  watch(listener: Listener, runs: string[] | null) {
    const before = this.watched();
    if (runs) this.listeners.set(listener, runs);
    else this.listeners.delete(listener);
    if (runs) listener({ connected: this.connected });
    if (this.listeners.size === 0) return this.close();
    if (this.source && this.watched() === before) return;
    this.watchesRuns = true;
    this.open();
  }

  private watched(): string {
    return [...new Set([...this.listeners.values()].flat())].slice(-MAX_WATCHED).join(",");
  }

  private close() {
    clearTimeout(this.retry);
    this.source?.close();
    this.source = undefined;
  }

  private open() {
    this.close();
    const query = new URLSearchParams({ all: "true", runs: this.watchesRuns ? this.watched() : "" });
    if (this.position) query.set("after", this.position);
    const source = new EventSource(`/v1/stream?${query}`);
    this.source = source;
    source.onopen = () => {
      this.setConnected(true);
      // Without a position, changes between the first reads and now are unknown.
      if (!this.position) this.add(() => (this.everything = true));
      // The events of a newly watched run begin now, which is after the page has read the run.
      for (const run of [...this.listeners.values()].flat()) this.add(() => this.steps.add(run));
    };
    source.onerror = () => {
      this.setConnected(false);
      // The browser only connects again by itself after a broken connection, not after an error response.
      if (source.readyState !== EventSource.CLOSED) return;
      this.watchesRuns = !this.watchesRuns;
      this.retry = setTimeout(() => this.open(), RETRY_MS);
    };
    const on = (name: string, add: (data: { id: string; name: string; run: string }) => void) =>
      source.addEventListener(name, (event: MessageEvent<string>) => {
        this.position = event.lastEventId;
        this.add(() => add(event.data ? JSON.parse(event.data) : {}));
      });
    on("run", (run) => this.runs.add(run.id));
    on("step", (step) => this.steps.add(step.run));
    on("workflow", (workflow) => this.workflows.add(workflow.name));
    on("workflow_deleted", (workflow) => this.workflows.add(workflow.name));
    on("reset", () => (this.everything = true));
  }

  private setConnected(connected: boolean) {
    this.connected = connected;
    this.send({ connected });
  }

  private add(change: () => void) {
    change();
    this.batch ??= setTimeout(() => this.sendBatch(), BATCH_MS);
  }

  private sendBatch() {
    this.batch = undefined;
    const { everything, runs, steps, workflows } = this;
    const changes = { everything, runs: [...runs], steps: [...steps], workflows: [...workflows] };
    this.everything = false;
    for (const names of [runs, steps, workflows]) names.clear();
    this.send({ connected: this.connected, changes });
  }

  private send(update: Update) {
    for (const listener of this.listeners.keys()) listener(update);
  }
}
