import { readerOf } from "../source";
import { readArray } from "./array";
import { readParquet } from "./parquet";
import type { Reply, Task } from "./readSheet";

onmessage = async ({ data: { kind, source, wanted } }: MessageEvent<Task>) => {
  const read = readerOf(source);
  let reply: Reply;
  try {
    reply = { sheet: await (kind === "array" ? readArray(read, wanted) : readParquet(read, source.bytes, wanted)) };
  } catch (error) {
    reply = error instanceof Error ? { cause: error.message } : { refusal: error };
  }
  postMessage(reply);
};
