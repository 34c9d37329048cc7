import { useMutation } from "@tanstack/react-query";
import { type ReactNode, useState } from "react";
import { Button } from "../../parts/Button";
import { SearchField } from "../../parts/SearchField";
import { formatBytes, formatCount, formatPlural } from "../../parts/amounts";
import type { Listing } from "../../parts/diff/tar";
import { save } from "../../parts/save";
import { type Source, readerOf } from "./source";

/** The browser keeps a file of a folder in its memory while it saves the file. */
const MAX_SAVED = 256 * 1024 * 1024;
const MAX_SHOWN = 200;

interface Props {
  source: Source;
  listing: Listing;
  /** Shows the content of the open file. */
  children: (file: Source) => ReactNode;
}

/** The files of a folder. An only file is open at once. */
export function Folder({ source, listing: { files, isCut }, children }: Props): ReactNode {
  const [open, setOpen] = useState(files.length === 1 ? files[0] : undefined);
  const [search, setSearch] = useState("");
  const download = useMutation({
    mutationFn: async (file: Source) =>
      save(file.name.split("/").at(-1)!, new Blob([await readerOf(file)(0, file.bytes)])),
  });
  if (open) {
    const file = { ...source, ...open, directory: false };
    return (
      <>
        <div className="bar opened">
          {files.length > 1 && <Button onClick={() => setOpen(undefined)}>‹ All files</Button>}
          <b className="grow">{file.name}</b>
          {file.bytes <= MAX_SAVED && (
            <Button busy={download.isPending} onClick={() => download.mutate(file)}>
              Download this file
            </Button>
          )}
        </div>
        {children(file)}
      </>
    );
  }
  const found = files.filter(({ name }) => name.toLowerCase().includes(search.trim().toLowerCase()));
  return (
    <>
      <div className="bar">
        <span className="soft num grow">
          {isCut && "The first "}
          {formatPlural(files.length, "file")}
          {isCut && ". Download the folder to get all."}
        </span>
        {files.length > MAX_SHOWN && <SearchField label="Find a file" value={search} onChange={setSearch} />}
      </div>
      <ul className="files" aria-label={`Files of ${source.name}`}>
        {found.slice(0, MAX_SHOWN).map((file) => (
          <li key={file.start}>
            <button type="button" className="link cover" onClick={() => setOpen(file)}>
              {file.name}
            </button>
            <span className="muted num">{formatBytes(file.bytes)}</span>
          </li>
        ))}
        {found.length > MAX_SHOWN && <li className="muted">and {formatCount(found.length - MAX_SHOWN)} more</li>}
      </ul>
    </>
  );
}
