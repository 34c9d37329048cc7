import { renderHTML, renderImage, renderText } from "@jupyterlab/rendermime/lib/renderers";
import { type ReactNode, useLayoutEffect, useRef } from "react";
import type { Block } from "./blocks";
import { restrictLinks, sanitize } from "./sanitize";

const UNTRUSTED = {
  trusted: false,
  sanitizer: { sanitize },
  resolver: null,
  linkHandler: null,
  shouldTypeset: false,
  latexTypesetter: null,
};

/** The source of a cell, or one of its outputs. */
export function BlockView({ block }: { block: Block }): ReactNode {
  if (block.kind === "note") return <p className="muted">{block.source}</p>;
  if (block.kind !== "code") return <Rendered block={block} />;
  return (
    <div className="source">
      <span className="muted num">[{block.count ?? " "}]</span>
      <pre tabIndex={0}>{block.source}</pre>
    </div>
  );
}

function Rendered({ block }: { block: Block }) {
  const ref = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    const host = ref.current!;
    void render(block, host).then(() => restrictLinks(host));
    return () => host.replaceChildren();
  }, [block]);
  return <div ref={ref} className={`nb-${block.kind}`} tabIndex={block.kind === "image" ? undefined : 0} />;
}

async function render(block: Block, host: HTMLElement): Promise<void> {
  const { source } = block;
  if (block.kind === "image") {
    // An SVG in an `img` runs no scripts and loads nothing.
    const rendered = renderImage({ host, source, mimeType: block.type });
    host.querySelector("img")?.setAttribute("alt", "Output of the cell");
    return rendered;
  }
  return (block.kind === "html" || block.kind === "markdown" ? renderHTML : renderText)({ ...UNTRUSTED, host, source });
}
