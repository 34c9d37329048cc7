import { type Bytes, hasMark } from "./source";

/** A small file can expand to gigabytes, so a decoder gets small parts, until there is enough text. */
const STEP_BYTES = 256;
const ZIP_HEADER_BYTES = 30;

export interface Beginning {
  bytes: Bytes;
  /** The file has more. */
  isCut: boolean;
}

/** Returns up to `limit` bytes of a file with gzip, zstd or zip. Other files stay as they are. */
export async function decompress(file: Beginning, name: string, limit: number): Promise<Beginning> {
  const { bytes } = file;
  let parts: AsyncIterable<Uint8Array>;
  if (hasMark(bytes, "\x1f\x8b")) parts = inflate(bytes, "gzip");
  else if (hasMark(bytes, "\x28\xb5\x2f\xfd")) parts = unzstd(bytes);
  else if (hasMark(bytes, "PK\x03\x04") && /\.[ct]sv\.zip$/i.test(name)) parts = unzip(bytes);
  else return file;
  const found = new Uint8Array(limit);
  let length = 0;
  try {
    for await (const part of parts) {
      found.set(part.subarray(0, limit - length), length);
      length += part.length;
      if (length > limit) return { bytes: found, isCut: true };
    }
  } catch {
    // The beginning of a file ends like a damaged one.
    return length > 0 ? { bytes: found.slice(0, length), isCut: true } : file;
  }
  return { bytes: found.slice(0, length), isCut: file.isCut };
}

async function* inflate(bytes: Bytes, format: CompressionFormat): AsyncIterable<Uint8Array> {
  let at = 0;
  const input = new ReadableStream<BufferSource>({
    pull: (stream) => (at < bytes.length ? stream.enqueue(bytes.subarray(at, (at += STEP_BYTES))) : stream.close()),
  });
  const reader = input.pipeThrough(new DecompressionStream(format)).getReader();
  try {
    for (let part = await reader.read(); !part.done; part = await reader.read()) yield part.value;
  } finally {
    await reader.cancel().catch(() => undefined);
  }
}

async function* unzstd(bytes: Bytes): AsyncIterable<Uint8Array> {
  const { Decompress } = await import("fzstd");
  const parts: Uint8Array[] = [];
  const decoder = new Decompress((part) => parts.push(part.slice()));
  for (let at = 0; at < bytes.length; at += STEP_BYTES) {
    decoder.push(bytes.subarray(at, at + STEP_BYTES), at + STEP_BYTES >= bytes.length);
    yield* parts.splice(0);
  }
}

/** Reads the first file of an archive: https://pkware.cachefly.net/webdocs/casestudies/APPNOTE.TXT */
async function* unzip(bytes: Bytes): AsyncIterable<Uint8Array> {
  const view = new DataView(bytes.buffer, bytes.byteOffset);
  const start = ZIP_HEADER_BYTES + view.getUint16(26, true) + view.getUint16(28, true);
  // The header may not state the size. The directory at the end does, if it is among these bytes.
  const last = bytes.length - 22;
  const size = hasMark(bytes, "PK\x05\x06", last)
    ? view.getUint32(view.getUint32(last + 16, true) + 20, true)
    : Infinity;
  const data = bytes.subarray(start, start + size);
  if (view.getUint16(8, true) === 0) yield data;
  else yield* inflate(data, "deflate-raw");
}

/** Returns nothing for binary data. A table that is not in Unicode is read as Windows-1252, which Excel writes. */
export function decodeText({ bytes, isCut }: Beginning, isTable: boolean): { text: string; note?: string } | undefined {
  const encoding = hasMark(bytes, "\xff\xfe") ? "utf-16le" : hasMark(bytes, "\xfe\xff") ? "utf-16be" : "utf-8";
  try {
    // A character at the cut may be incomplete.
    const text = new TextDecoder(encoding, { fatal: true }).decode(bytes, { stream: isCut });
    return (isTable ? /^.*\0/.test(text) : text.includes("\0")) ? undefined : { text };
  } catch {
    if (!isTable || bytes.includes(0)) return undefined;
    const note = "This file is not in UTF-8. The preview reads it as Windows-1252.";
    return { text: new TextDecoder("windows-1252").decode(bytes), note };
  }
}
