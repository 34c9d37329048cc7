import { type Block, pagesOf } from "./blocks";
import { cellsOf } from "./file";

export type Answer = { pages: Block[][] } | { cause: string };

onmessage = ({ data }: MessageEvent<Uint8Array>) => {
  try {
    postMessage({ pages: pagesOf(cellsOf(data)) } satisfies Answer);
  } catch (error) {
    postMessage({ cause: (error as Error).message } satisfies Answer);
  }
};
