import { queryOptions } from "@tanstack/react-query";
import { client } from "../../api/client";
import type { ArtifactView } from "../../api/schema";
import { unpack } from "../../parts/diff/tar";
import { parseTable } from "./parseTable";

const MAX_TEXT = 256 * 1024;
const MAX_IMAGE = 16 * 1024 * 1024;
const MAX_FOLDER = 16 * 1024 * 1024;

export type Content =
  | { kind: "image"; blob: Blob }
  | { kind: "number"; value: number }
  | { kind: "table"; rows: string[][]; isCut: boolean }
  | { kind: "text"; text: string; isCut: boolean }
  | { kind: "folder"; files: { name: string; bytes: number }[] }
  | { kind: "unknown" };

/** Reads as much of an artifact as a page can show. */
export function contentOf(artifact: ArtifactView) {
  return queryOptions({
    queryKey: ["content", artifact.digest],
    queryFn: ({ signal }) => readContent(artifact, signal),
    staleTime: "static",
  });
}

async function readContent(artifact: ArtifactView, signal: AbortSignal): Promise<Content> {
  if (artifact.directory && artifact.bytes > MAX_FOLDER) return { kind: "unknown" };
  const { name, id, owner } = artifact;
  const { data, error } = await client.GET("/v1/artifacts/{name}/{id}/content", {
    params: { path: { name, id }, query: { owner } },
    parseAs: "stream",
    signal,
  });
  if (!data) throw error;
  if (artifact.directory) {
    const files = await unpack(await new Response(data).blob());
    return { kind: "folder", files: [...files].map(([name, { length }]) => ({ name, bytes: length })) };
  }
  const { bytes, isCut } = await readStart(data);
  const type = imageType(bytes);
  if (type) return isCut ? { kind: "unknown" } : { kind: "image", blob: new Blob([bytes], { type }) };
  return parseText(bytes, isCut);
}

/** Only these formats are shown as images: others, like SVG, can have scripts. */
function imageType(bytes: Uint8Array): string | undefined {
  const startsWith = (...start: number[]) => start.every((byte, i) => bytes[i] === byte);
  if (startsWith(0x89, 0x50, 0x4e, 0x47)) return "image/png";
  return startsWith(0xff, 0xd8, 0xff) ? "image/jpeg" : undefined;
}

async function readStart(stream: ReadableStream<Uint8Array>) {
  const reader = stream.getReader();
  const parts: Uint8Array<ArrayBuffer>[] = [];
  let size = 0;
  let limit = MAX_TEXT;
  for (;;) {
    const { done, value } = await reader.read();
    if (done) break;
    parts.push(value as Uint8Array<ArrayBuffer>);
    size += value.length;
    if (parts.length === 1 && imageType(value)) limit = MAX_IMAGE;
    if (size > limit) {
      void reader.cancel();
      break;
    }
  }
  const bytes = new Uint8Array(await new Blob(parts).arrayBuffer());
  return { bytes: bytes.subarray(0, limit), isCut: size > limit };
}

function parseText(bytes: Uint8Array, isCut: boolean): Content {
  let text: string;
  try {
    // A character at the cut may be incomplete.
    text = new TextDecoder("utf-8", { fatal: true }).decode(bytes, { stream: isCut });
  } catch {
    return { kind: "unknown" };
  }
  if (text.includes("\0")) return { kind: "unknown" };
  try {
    const value: unknown = JSON.parse(text);
    if (typeof value === "number") return { kind: "number", value };
    // JavaScript would change long numbers.
    return { kind: "text", text: /\d{16}/.test(text) ? text : JSON.stringify(value, null, 2), isCut };
  } catch {
    const rows = parseTable(isCut ? text.slice(0, text.lastIndexOf("\n") + 1) : text);
    return rows ? { kind: "table", rows, isCut } : { kind: "text", text, isCut };
  }
}
