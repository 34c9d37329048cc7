import { queryOptions } from "@tanstack/react-query";
import { client, problemOf } from "../../api/client";
import { isSameBytes } from "../values";

/** The text of a report. */
export const MAIN = "report.md";
/** Executors look for changes as often. */
const REFRESH_MS = 2000;

const IMAGES = new Map([
  ["png", "image/png"],
  ["jpg", "image/jpeg"],
  ["jpeg", "image/jpeg"],
  ["gif", "image/gif"],
  ["webp", "image/webp"],
  ["svg", "image/svg+xml"],
]);

/** One task of an attempt, which has a log and can have a report. */
export interface Task {
  id: string;
  /** Whether it still writes. */
  isLive: boolean;
}

/** Reads a file of a report, and follows its changes while the step runs. A missing file is empty. */
export function reportFile({ id, isLive }: Task, file: string) {
  return queryOptions({
    // A step writes its last changes when it ends. So the file is read once more with another key.
    queryKey: ["report", id, file, isLive],
    queryFn: ({ signal }) => read(id, file, signal),
    refetchInterval: isLive && REFRESH_MS,
    staleTime: isLive ? 0 : "static",
    placeholderData: (previous: Uint8Array | undefined, query) =>
      query?.queryKey[1] === id && query.queryKey[2] === file ? previous : undefined,
    structuralSharing: (before, now) =>
      before && isSameBytes(before as Uint8Array, now as Uint8Array) ? before : (now as Uint8Array),
  });
}

async function read(task: string, file: string, signal: AbortSignal): Promise<Uint8Array> {
  const { data, error } = await client.GET("/v1/tasks/{task}/report/{file}", {
    params: { path: { task, file } },
    parseAs: "arrayBuffer",
    signal,
  });
  if (error && problemOf(error).code !== "no_report") throw error;
  return data ? new Uint8Array(data) : new Uint8Array();
}

export function fileUrl(task: string, file: string): string {
  return `/v1/tasks/${encodeURIComponent(task)}/report/${file}`;
}

/** Returns the name of a file beside the report: `./loss.png` is `loss.png`. `undefined`: the address leads elsewhere. */
export function fileOf(address: string): string | undefined {
  const file = address.replace(/^\.\//, "");
  return /^[\w-][\w.-]*$/.test(file) && (file.endsWith(".md") || imageType(file)) ? file : undefined;
}

/** Returns the media type of an image. `undefined`: a report cannot contain such images. */
export function imageType(file: string): string | undefined {
  return IMAGES.get(/\.(\w+)$/.exec(file)?.[1] ?? "");
}
