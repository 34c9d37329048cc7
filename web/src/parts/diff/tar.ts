const BLOCK = 512;

export interface Listing {
  /** `start` is the position of the content in the archive. */
  files: { name: string; start: number; bytes: number }[];
  /** The folder may have more files. */
  isCut: boolean;
}

/** Unpacks a tar archive, which may be compressed. Returns the files by path. */
export async function unpack(archive: Blob): Promise<Map<string, Uint8Array>> {
  const magic = new Uint8Array(await archive.slice(0, 2).arrayBuffer());
  const isCompressed = magic[0] === 0x1f && magic[1] === 0x8b;
  const plain = isCompressed
    ? new Response(archive.stream().pipeThrough(new DecompressionStream("gzip")))
    : new Response(archive);
  const bytes = new Uint8Array(await plain.arrayBuffer());

  const { files } = await listTar((at, length) => bytes.subarray(at, at + length));
  return new Map(files.map((file) => [file.name, bytes.subarray(file.start, file.start + file.bytes)]));
}

/** Reads the headers of an archive, as long as `continues` accepts the number of files. */
export async function listTar(
  bytesAt: (at: number, length: number) => Uint8Array | Promise<Uint8Array>,
  continues: (files: number) => boolean = () => true,
): Promise<Listing> {
  const files: Listing["files"] = [];
  let longName = "";
  for (let at = 0; continues(files.length);) {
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

const textOf = (bytes: Uint8Array): string => new TextDecoder().decode(bytes).split("\0", 1)[0]!;

/** A size is octal text. From 8 GiB on, it is binary: https://www.gnu.org/software/tar/manual/html_node/Extensions.html */
function sizeOf(field: Uint8Array): number {
  if (field[0] === 0x80) return field.subarray(1).reduce((size, byte) => size * 256 + byte, 0);
  return Math.max(0, parseInt(textOf(field), 8) || 0);
}
