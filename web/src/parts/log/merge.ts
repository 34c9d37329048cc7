import type { Chunk } from "./read";

/** The streams of a longer log are shown one at a time, because the browser must have all bytes to merge them. */
export const MAX_MERGED = 4 * 1024 * 1024;

/** Starts an empty line, also above a nested progress bar. */
const NEW_LINE = new TextEncoder().encode("\n\x1b[K");
const BAR_BYTES = 1024;

/** Returns whether the last line is a progress bar, to which the text of the other stream must not be appended. */
const endsWithBar = (bytes: Uint8Array): boolean =>
  /\r[^\r\n]+$/.test(new TextDecoder().decode(bytes.subarray(-BAR_BYTES)));

export type Stream = "stdout" | "stderr";
/** Reads a stream from a position on. */
export type ReadStream = (stream: Stream | "order", offset: number) => Promise<Chunk>;

/**
 * Both streams of a task, in the order in which its executor has received them. crates/protocol/src/logs.rs describes the stream
 * `order`. New bytes are only appended, so positions stay valid.
 */
export class Merged {
  bytes = new Uint8Array();
  private offsets = { stdout: 0, stderr: 0, order: 0 };
  /** The stream that the last turn has ended. The later bytes begin with the other one. Without turns, errors come last. */
  private ended: Stream = "stderr";
  /** The position in `bytes` of each piece of a stream. */
  private pieces: { stream: Stream; from: number; to: number; position: number }[] = [];
  private queue: Promise<void> = Promise.resolve();

  constructor(private read: ReadStream) {}

  /** Appends what the task has written since the last call. */
  update(): Promise<void> {
    const append = () => this.append();
    return (this.queue = this.queue.then(append, append));
  }

  /** Returns the position of a byte of a stream. `undefined`: it is not read yet. */
  positionOf(stream: Stream, offset: number): number | undefined {
    const piece = this.pieces.find((piece) => piece.stream === stream && offset < piece.to);
    return piece && piece.position + offset - piece.from;
  }

  /** Returns the number of bytes of a stream before a position. */
  offsetAt(stream: Stream, position: number): number {
    const piece = this.pieces.findLast((piece) => piece.stream === stream && piece.position <= position);
    return piece ? Math.min(piece.to, piece.from + position - piece.position) : 0;
  }

  private async append(): Promise<void> {
    // The order is read last, so that it covers as much of the streams as possible.
    const [stdout, stderr] = await Promise.all([this.rest("stdout"), this.rest("stderr")]);
    const [streams, order] = [{ stdout, stderr }, await this.rest("order")];
    const parts: Uint8Array[] = [this.bytes];
    let position = this.bytes.length;
    const copy = (name: Stream, end: number) => {
      for (const { bytes, next, missing } of streams[name]) {
        const from = this.offsets[name];
        if (Math.min(next, end) <= from) continue;
        // With the note about a gap, the bytes have other offsets. So such a chunk stays whole.
        const [start, to] = [next - bytes.length, missing === 0 ? Math.min(next, end) : next];
        const part = missing === 0 ? bytes.subarray(from - start, to - start) : bytes;
        if (this.pieces.at(-1)?.stream !== name && endsWithBar(parts.at(-1)!)) {
          parts.push(NEW_LINE);
          position += NEW_LINE.length;
        }
        parts.push(part);
        this.pieces.push({ stream: name, from, to, position });
        position += part.length;
        this.offsets[name] = to;
      }
    };
    const text = order.map(({ bytes }) => new TextDecoder().decode(bytes)).join("");
    for (const [, name, end] of text.matchAll(/^([oe])(\d+)\n/gm)) {
      this.ended = name === "o" ? "stdout" : "stderr";
      copy(this.ended, Number(end));
    }
    this.offsets.order = order.at(-1)!.next;
    copy(this.ended === "stdout" ? "stderr" : "stdout", Infinity);
    copy(this.ended, Infinity);
    if (parts.length > 1) this.bytes = new Uint8Array(await new Blob(parts as BlobPart[]).arrayBuffer());
  }

  /** Reads the new bytes of a stream. A log that grows very fast needs several updates. */
  private async rest(stream: Stream | "order"): Promise<Chunk[]> {
    const [start, chunks] = [this.offsets[stream], [] as Chunk[]];
    for (let offset = start; ;) {
      const chunk = await this.read(stream, offset);
      chunks.push(chunk);
      if ((chunk.isLast && chunk.missing === 0) || chunk.next <= offset || chunk.next - start > MAX_MERGED)
        return chunks;
      offset = chunk.next;
    }
  }
}
