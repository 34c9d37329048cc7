import { type ReactNode, Suspense, lazy } from "react";
import { isNotebook } from "../../parts/notebook/file";

const Notebook = lazy(() => import("../../parts/notebook/Notebook"));

/** The page shows at most this much of a text. */
const MAX_BYTES = 500_000;

/** A file of the code of a run or a version. `source` tells files with the same path apart. */
export function FileView({ source, path, bytes }: { source: string; path: string; bytes: Uint8Array }): ReactNode {
  if (isNotebook(path))
    return (
      <Suspense fallback={<p className="content muted">Reading…</p>}>
        <Notebook id={`${source} ${path}`} bytes={bytes.length} read={() => Promise.resolve(bytes.slice())} />
      </Suspense>
    );
  const text = new TextDecoder().decode(bytes.subarray(0, MAX_BYTES));
  if (text.includes("\0")) return <p className="content muted">This is a binary file.</p>;
  return (
    <>
      <pre className="file" tabIndex={0}>
        {text}
      </pre>
      {bytes.length > MAX_BYTES && <p className="content muted">The rest of the file is not shown.</p>}
    </>
  );
}
