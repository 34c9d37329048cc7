import { useQuery } from "@tanstack/react-query";
import { Suspense, lazy, useEffect, useState } from "react";
import { Button } from "../../parts/Button";
import { Problem } from "../../parts/Problem";
import { formatBytes, formatDigits } from "../../parts/amounts";
import { Folder } from "./Folder";
import { SVG, contentOf } from "./content";
import { SheetView } from "./sheet/SheetView";
import { type Source, readerOf } from "./source";
import "./preview.css";

const Notebook = lazy(() => import("../../parts/notebook/Notebook"));

/** Beside other content, a larger notebook is only downloaded after a click. */
const BRIEF_NOTEBOOK_BYTES = 8 * 2 ** 20;

interface Props {
  source: Source;
  /** Shows less, because the page has other content too. */
  isBrief?: boolean;
}

/** The content, as long as it is safe and useful to show. Only a notebook has HTML, which is sanitized. */
export function ContentView(props: Props) {
  return (
    <div className={props.isBrief ? "preview brief" : "preview"}>
      <Shown key={`${props.source.digest} ${props.source.start}`} {...props} />
    </div>
  );
}

function Shown({ source, isBrief }: Props) {
  const { data, error } = useQuery(contentOf(source));
  if (error) return <Problem error={error} />;
  if (!data) return <p className="content muted">Reading…</p>;
  switch (data.kind) {
    case "unknown":
      return <p className="content muted">{data.reason}</p>;
    case "folder":
      return (
        <Folder source={source} listing={data}>
          {(file) => <Shown key={file.start} source={file} isBrief={isBrief} />}
        </Folder>
      );
    case "number":
      return (
        <p className="content figure num" title={String(data.value)}>
          {formatDigits(data.value)}
        </p>
      );
    case "image":
      return <Picture blob={data.blob} name={source.name} />;
    case "notebook":
      return <StoredNotebook source={source} isBrief={isBrief} />;
    case "text":
      return (
        <>
          <pre className="text" tabIndex={0}>
            {data.text || "(empty)"}
          </pre>
          {data.isCut && (
            <p className="content muted">This is only the beginning. Download the file to see all of it.</p>
          )}
        </>
      );
    default:
      return <SheetView source={source} content={data} firstRows={isBrief ? 5 : 20} />;
  }
}

function StoredNotebook({ source, isBrief }: Props) {
  const { digest, start, bytes } = source;
  const [isOpen, setOpen] = useState(!isBrief || bytes <= BRIEF_NOTEBOOK_BYTES);
  if (!isOpen)
    return (
      <div className="bar">
        <Button onClick={() => setOpen(true)}>Show the notebook of {formatBytes(bytes)}</Button>
      </div>
    );
  return (
    <Suspense fallback={<p className="content muted">Reading…</p>}>
      <Notebook id={`${digest} ${start}`} bytes={bytes} read={(signal) => readerOf(source, signal)(0, bytes)} />
    </Suspense>
  );
}

function Picture({ blob, name }: { blob: Blob; name: string }) {
  const [url, setUrl] = useState<string>();
  const [isDamaged, setDamaged] = useState(false);
  useEffect(() => {
    // An image runs no scripts, but a user can open it in a new tab. There, a data URL does not have the origin of Meson.
    if (blob.type === SVG) {
      const reader = new FileReader();
      reader.onload = () => setUrl(reader.result as string);
      reader.readAsDataURL(blob);
      return () => reader.abort();
    }
    const created = URL.createObjectURL(blob);
    setUrl(created);
    return () => URL.revokeObjectURL(created);
  }, [blob]);
  if (isDamaged) return <p className="content muted">This picture is damaged. Download the file to examine it.</p>;
  return <div className="content picture">{url && <img src={url} alt={name} onError={() => setDamaged(true)} />}</div>;
}
