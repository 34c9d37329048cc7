import { type Listing, listTar } from "../../parts/diff/tar";
import type { Bytes, Read } from "./source";

/** One request gets the headers of many small files. */
const READ_BYTES = 256 * 1024;
const MAX_READS = 100;
const MAX_FILES = 10_000;

/** Lists the files of a tar archive. It skips their content, so their size does not matter. */
export async function listFolder(read: Read): Promise<Listing> {
  let [buffer, first, reads]: [Bytes, number, number] = [new Uint8Array(), 0, 0];
  const bytesAt = async (at: number, length: number): Promise<Bytes> => {
    if (at + length > first + buffer.length) [buffer, first, reads] = [await read(at, at + READ_BYTES), at, reads + 1];
    return buffer.subarray(at - first, at - first + length);
  };
  return listTar(bytesAt, (files) => reads < MAX_READS && files < MAX_FILES);
}
