import { useQuery } from "@tanstack/react-query";
import { type ReactNode, useRef, useState } from "react";
import { Pager } from "../Pager";
import { Problem } from "../Problem";
import { BlockView } from "./BlockView";
import { type NotebookFile, parseNotebook } from "./parse";
import "../report/report.css";
import "./notebook.css";

/** A Jupyter notebook with its outputs. Load it with `lazy`, and give it a `key` for each file. */
export default function Notebook(file: NotebookFile): ReactNode {
  const [page, setPage] = useState(1);
  const top = useRef<HTMLDivElement>(null);
  const { data: pages, error } = useQuery({
    queryKey: ["notebook", file.id],
    queryFn: ({ signal }) => parseNotebook(file, signal),
    staleTime: "static",
    gcTime: 0,
  });
  if (error) return <Problem error={error} />;
  if (!pages) return <p className="content muted">Reading…</p>;
  const blocks = pages[page - 1]!;
  const turn = (to: number) => {
    setPage(to);
    top.current!.scrollIntoView({ block: "nearest" });
  };
  return (
    <div className="notebook">
      <div ref={top} />
      <article key={page} className="report content" aria-label="Notebook" tabIndex={0}>
        {blocks.length === 0 && <p className="muted">This notebook has no cells.</p>}
        {blocks.map((block, i) => (
          <BlockView key={i} block={block} />
        ))}
      </article>
      {pages.length > 1 && <Pager label="Pages of the notebook" page={page} pages={pages.length} onChange={turn} />}
    </div>
  );
}
