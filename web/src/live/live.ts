import type { Query } from "@tanstack/react-query";
import { useEffect } from "react";
import { queries } from "../api/queries";
import { workflowOf } from "../parts/ids";
import { store } from "../parts/store";
import { type Changes, Stream, type Update } from "./stream";

/** Minimum time between two refreshes of the page. */
const PAUSE_MS = 400;
/** Pages with expensive data pause longer: this many times the duration of the refresh. */
const PAUSE_FACTOR = 2;
/** Lists that a change of any run or workflow can affect. */
const LISTS = ["/v1/runs", "/v1/workflows", "/v1/approvals", "/v1/artifacts", "/v1/limits"];
const DAYS = "/v1/workflows/{workflow}/days";

let send: (runs: string[] | null) => void = () => {};
const connected = store(true);
let pending: Changes[] = [];
let refreshing = false;
const watched = new Map<symbol, string>();

function receive(update: Update) {
  connected.set(update.connected);
  if (update.changes) {
    pending.push(update.changes);
    void refresh();
  }
}

/** Reads again what is on screen and has changed. Hidden tabs wait until they are visible. */
async function refresh() {
  if (refreshing) return;
  refreshing = true;
  while (pending.length > 0 && !document.hidden) {
    const changes = pending;
    pending = [];
    const predicate = (query: Query) => changes.some((change) => isAffected(query, change));
    const loading = queries.getQueryCache().findAll({ predicate, fetchStatus: "fetching" });
    const first = loading.filter((query) => query.state.data === undefined);
    const start = performance.now();
    await queries.invalidateQueries({ predicate });
    // A first read that was on its way may have missed the changes, and was not started again by itself.
    if (first.length > 0) await queries.invalidateQueries({ predicate: (query) => first.includes(query) });
    const pause = Math.max(PAUSE_MS, PAUSE_FACTOR * (performance.now() - start));
    await new Promise((resolve) => setTimeout(resolve, pause));
  }
  refreshing = false;
}

function isAffected({ queryKey }: Query, changes: Changes): boolean {
  const [, path, init] = queryKey as [string, string, { params?: { path?: Record<string, string> } }?];
  const { run, workflow } = init?.params?.path ?? {};
  if (path === "/v1/session") return false;
  if (changes.everything) return true;
  if (run) return changes.runs.includes(run) || changes.steps.includes(run);
  // The calendar also shows the states of the runs of its workflow.
  if (path === DAYS && changes.runs.some((it) => workflowOf(it) === workflow)) return true;
  if (workflow) return changes.workflows.includes(workflow);
  return LISTS.includes(path) && changes.runs.length + changes.workflows.length > 0;
}

/** Connects this tab to the event stream. */
export function connect() {
  if ("SharedWorker" in window) {
    const { port } = new SharedWorker(new URL("./worker.ts", import.meta.url), { type: "module", name: "meson" });
    port.onmessage = (message: MessageEvent<Update>) => receive(message.data);
    send = (runs) => port.postMessage(runs);
  } else {
    const stream = new Stream();
    send = (runs) => stream.watch(receive, runs);
  }
  sendWatched();
  addEventListener("pagehide", () => send(null));
  addEventListener("pageshow", (event) => event.persisted && sendWatched());
  document.addEventListener("visibilitychange", () => void refresh());
}

function sendWatched() {
  send([...new Set(watched.values())]);
}

/**
 * Refreshes the page whenever a step of this run changes. Without this, only the run's state is followed. Pass the id from the
 * server's response, because a wrong id would end the stream of all tabs.
 */
export function useWatchedRun(run: string | undefined) {
  useEffect(() => {
    if (!run) return;
    const key = Symbol(run);
    watched.set(key, run);
    sendWatched();
    return () => {
      watched.delete(key);
      sendWatched();
    };
  }, [run]);
}

export const useConnected = connected.use;
