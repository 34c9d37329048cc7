import { formatBytes } from "../amounts";
import type { Block } from "./blocks";
import { MAX_BYTES } from "./file";
import type { Answer } from "./worker";

/** Markdown can be made to take hours. */
const MAX_MS = 60_000;

export interface NotebookFile {
  /** Differs for each content. */
  id: string;
  bytes: number;
  /** Returns bytes that the caller may keep. */
  read: (signal: AbortSignal) => Promise<Uint8Array<ArrayBuffer>>;
}

const refusal = (cause: string) => new Error(`cannot show this notebook: ${cause}; open it in Jupyter`);

/** Reads a notebook, and parses it in a worker. Refuses a large one before its download. */
export async function parseNotebook({ bytes, read }: NotebookFile, signal: AbortSignal): Promise<Block[][]> {
  if (bytes > MAX_BYTES) throw refusal(`it has ${formatBytes(bytes)}, and the limit is ${formatBytes(MAX_BYTES)}`);
  const content = await read(signal);
  signal.throwIfAborted();
  const worker = new Worker(new URL("./worker.ts", import.meta.url), { type: "module" });
  let timer: number | undefined;
  const answer = await new Promise<Answer>((resolve) => {
    timer = window.setTimeout(() => resolve({ cause: "parsing takes too long" }), MAX_MS);
    signal.addEventListener("abort", () => resolve({ cause: "it was closed" }));
    worker.onmessage = ({ data }: MessageEvent<Answer>) => resolve(data);
    worker.onerror = () => resolve({ cause: "the parser has failed" });
    worker.postMessage(content, [content.buffer]);
  });
  clearTimeout(timer);
  worker.terminate();
  if ("cause" in answer) throw refusal(answer.cause);
  return answer.pages;
}
