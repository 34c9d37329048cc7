/** The bytes of a stored file, or of a file in a stored folder. */
export interface Source {
  url: string;
  digest: string;
  name: string;
  /** The position in the archive of a folder. 0 for a file of its own. */
  start: number;
  bytes: number;
  directory?: boolean;
}

export type Bytes = Uint8Array<ArrayBuffer>;

/** Returns a part of a file. It is shorter if the file ends before `to`. */
export type Read = (from: number, to: number) => Promise<Bytes>;

/** A smaller file is read with one request. */
const SMALL_BYTES = 1024 * 1024;

export function readerOf(source: Source, signal?: AbortSignal): Read {
  let whole: Promise<Bytes> | undefined;
  return async (from, to) => {
    if (source.bytes > SMALL_BYTES) return readRange(source, from, Math.min(to, source.bytes), signal);
    whole ??= readRange(source, 0, source.bytes, signal);
    return (await whole).slice(from, to);
  };
}

async function readRange({ url, start }: Source, from: number, to: number, signal?: AbortSignal): Promise<Bytes> {
  if (!(from >= 0 && from < to)) return new Uint8Array();
  const response = await request(url, `${start + from}-${start + to - 1}`, signal);
  // Without this check, a proxy that ignores the header would make the browser read the whole file.
  if (response.status !== 206 && (start + from > 0 || Number(response.headers.get("Content-Length")) !== to)) {
    void response.body?.cancel();
    throw new Error("the server does not send parts of this file");
  }
  return new Uint8Array(await response.arrayBuffer());
}

/** Returns the size of a stored file. */
export async function sizeOf(url: string, signal: AbortSignal): Promise<number> {
  const { headers, body } = await request(url, "0-0", signal);
  void body?.cancel();
  return Number(headers.get("Content-Range")?.split("/")[1] ?? headers.get("Content-Length"));
}

async function request(url: string, range: string, signal?: AbortSignal): Promise<Response> {
  const response = await fetch(url, { headers: { Range: `bytes=${range}` }, signal });
  if (response.ok) return response;
  throw await response.json().catch(() => new Error(`the server returns status ${response.status}`));
}

/** Returns whether bytes have this ASCII text at a position. */
export const hasMark = (bytes: Uint8Array, mark: string, at = 0): boolean =>
  [...mark].every((char, i) => bytes[at + i] === char.charCodeAt(0));
