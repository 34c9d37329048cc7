import { errorOf } from "../../../api/client";
import type { Source } from "../source";
import type { Sheet, Wanted } from "./sheet";

const MAX_MS = 120_000;

export interface Task {
  kind: "parquet" | "array";
  source: Source;
  wanted: Wanted;
}

/** `refusal` is an error of the server. `cause` is a problem of the file. */
export type Reply = { sheet: Sheet } | { refusal: unknown } | { cause: string };

/** Reads a binary table in a worker, because a damaged file can keep a decoder busy without end. */
export async function readSheet(task: Task, signal: AbortSignal): Promise<Sheet> {
  const worker = new Worker(new URL("./worker.ts", import.meta.url), { type: "module" });
  let timer: ReturnType<typeof setTimeout> | undefined;
  const reply = await new Promise<Reply>((resolve) => {
    timer = setTimeout(() => resolve({ cause: "it takes too long" }), MAX_MS);
    signal.addEventListener("abort", () => resolve({ refusal: signal.reason }));
    worker.onmessage = ({ data }: MessageEvent<Reply>) => resolve(data);
    worker.onerror = () => resolve({ cause: "the reader has stopped" });
    worker.postMessage(task);
  });
  clearTimeout(timer);
  worker.terminate();
  if ("sheet" in reply) return reply.sheet;
  if ("refusal" in reply) throw reply.refusal;
  const message = `cannot show ${task.source.name}: ${reply.cause}`;
  throw errorOf({ error: { code: "unknown", message, remedy: "download the file to examine it" } });
}
