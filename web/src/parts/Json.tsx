import { useState } from "react";
import { Link, useParams } from "wouter";
import { Button } from "./Button";
import { CopyButton } from "./CopyButton";
import { formatBytes, formatCount } from "./amounts";
import { type StoredFile, fileOf, filesIn, formatReadable, toJson, wholeName } from "./values";

const LONG = 200;
const FIRST_FILES = 5;

/** Formats a value as users write it in a workflow file. */
export function formatValue(value: unknown): string {
  return typeof value === "string" ? value : toJson(value);
}

/** A value of a parameter or an output, with a link to each of its files. Long ones are folded. */
export function Json({ value, label }: { value: unknown; label: string }) {
  const files = filesIn(value);
  if (fileOf(value)) return <FileLink file={files[0]!} />;
  const hasOnlyFiles = files.length > 0 && Array.isArray(value) && value.every(fileOf);
  return (
    <>
      {!hasOnlyFiles && <Text value={value} label={label} />}
      {files.length > 0 && <Files files={files} />}
    </>
  );
}

function Text({ value, label }: { value: unknown; label: string }) {
  const text = formatReadable(value);
  if (text.length <= LONG && !text.includes("\n")) {
    const exact = formatValue(value);
    return (
      <code className="value" title={exact === text ? undefined : exact}>
        {text}
      </code>
    );
  }
  const full = typeof value === "string" ? value : toJson(value, 2);
  return (
    <details className="value">
      <summary>
        <code>{text.slice(0, 80)}…</code>
      </summary>
      <CopyButton text={full} label={label} />
      <pre tabIndex={0}>{full}</pre>
    </details>
  );
}

function Files({ files }: { files: StoredFile[] }) {
  const [showsAll, setShowsAll] = useState(false);
  return (
    <ul className="file-links">
      {files.slice(0, showsAll ? undefined : FIRST_FILES).map((file, i) => (
        <li key={i}>
          <FileLink file={file} />
        </li>
      ))}
      {!showsAll && files.length > FIRST_FILES && (
        <li>
          <Button onClick={() => setShowsAll(true)}>Show all {formatCount(files.length)} files</Button>
        </li>
      )}
    </ul>
  );
}

function FileLink({ file: { name, digest, bytes, directory } }: { file: StoredFile }) {
  const { run } = useParams();
  const query = new URLSearchParams({ version: digest, ...(run && { run }), ...(directory && { folder: "1" }) });
  return (
    <>
      <Link href={`/artifacts/${encodeURIComponent(wholeName(name))}?${query}`} className="ref">
        {name}
      </Link>{" "}
      <span className="muted size">{formatBytes(bytes)}</span>
    </>
  );
}
