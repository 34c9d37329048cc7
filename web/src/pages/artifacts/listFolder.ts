import type { Bytes, Read } from "./source";

const BLOCK = 512;
/** One request gets the headers of many small files. */
const READ_BYTES = 256 * 1024;
const MAX_READS = 100;
const MAX_FILES = 10_000;

export interface Listing {
  /** `start` is the position of the content in the archive. */
  files: { name: string; start: number; bytes: number }[];
  /** The folder may have more files. */
  isCut: boolean;
}

/** Lists the files of a tar archive. It skips their content, so their size does not matter. */
export async function listFolder(read: Read): Promise<Listing> {
  const files: Listing["files"] = [];
  let [buffer, first, reads]: [Bytes, number, number] = [new Uint8Array(), 0, 0];
  const bytesAt = async (at: number, length: number): Promise<Bytes> => {
    if (at + length > first + buffer.length) [buffer, first, reads] = [await read(at, at + READ_BYTES), at, reads + 1];
    return buffer.subarray(at - first, at - first + length);
  };
  let longName = "";
  for (let at = 0; reads < MAX_READS && files.length < MAX_FILES;) {
    const header = await bytesAt(at, BLOCK);
    if (header.length < BLOCK || header[0] === 0) return { files, isCut: false };
    const [type, bytes, start] = [textOf(header.subarray(156, 157)), sizeOf(header.subarray(124, 136)), at + BLOCK];
    if (type === "0" || type === "") files.push({ name: longName || textOf(header.subarray(0, 100)), start, bytes });
    // A name of more than 100 bytes is in an entry of its own.
    longName = type === "L" ? textOf(await bytesAt(start, bytes)) : "";
    at = start + Math.ceil(bytes / BLOCK) * BLOCK;
  }
  return { files, isCut: true };
}

const textOf = (bytes: Bytes): string => new TextDecoder().decode(bytes).split("\0", 1)[0]!;

/** A size is octal text. From 8 GiB on, it is binary: https://www.gnu.org/software/tar/manual/html_node/Extensions.html */
function sizeOf(field: Bytes): number {
  if (field[0] === 0x80) return field.subarray(1).reduce((size, byte) => size * 256 + byte, 0);
  return Math.max(0, parseInt(textOf(field), 8) || 0);
}
