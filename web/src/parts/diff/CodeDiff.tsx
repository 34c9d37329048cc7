import { useQuery } from "@tanstack/react-query";
import { type ReactNode, useMemo } from "react";
import type { Definition } from "../../api/schema";
import { Folded } from "../Folded";
import { Problem } from "../Problem";
import { isInternalFile, runsInPlace } from "../internals";
import { type Change, Diff } from "./Diff";
import { type Holder, readBundle } from "./bundle";
import { describeDefinition } from "./definition";
import { compareFiles } from "./files";

/** The code of a run, or of a version of a workflow. */
export interface Code {
  definition: Definition;
  /** The digest of the stored files. Missing: there are none. */
  bundle?: string | null;
  holder: Holder;
}

/** What differs between two definitions and their files. It calls the files equal only if it is sure. */
export function CodeDiff({ before, after }: { before: Code; after: Code }): ReactNode {
  const isSameBundle = (before.bundle ?? "") === (after.bundle ?? "");
  const inPlace = [before, after].filter(({ definition }) => runsInPlace(definition)).length;
  const { data: files, error } = useQuery({
    queryKey: ["code diff", before.bundle, before.holder, after.bundle, after.holder],
    queryFn: ({ signal }) => compareBundles(before, after, signal),
    enabled: !isSameBundle,
    staleTime: "static",
  });
  const [definition, internal] = useMemo(() => {
    const compare = (name: string, write: (definition: Definition) => string): Change[] => {
      const change = { name, before: write(before.definition), after: write(after.definition) };
      return change.before === change.after ? [] : [change];
    };
    return [
      compare("definition", describeDefinition),
      compare("whole definition", (it) => JSON.stringify(it, null, 2)),
    ];
  }, [before.definition, after.definition]);
  const ownFiles = files?.filter(({ name }) => !isInternalFile(name)) ?? [];
  const internals = [...internal, ...(files?.filter(({ name }) => isInternalFile(name)) ?? [])];

  function aboutFiles(): string {
    if (isSameBundle) return inPlace ? "" : before.bundle ? "The files are the same." : "No files were sent.";
    if (files === undefined) return error ? "" : "Comparing the files…";
    if (files === null) return "The files cannot be compared, because they were not stored.";
    if (files.length === 0) return "No file has other content, but permissions or links may differ.";
    return ownFiles.length === 0 ? "Only files that Meson adds differ." : "";
  }
  const aboutDefinition =
    internal.length === 0 ? "The definition is the same." : "Only internals of the definition differ.";
  const summary = [aboutFiles(), definition.length === 0 && aboutDefinition].filter(Boolean).join(" ");
  return (
    <div className="code-diff">
      {inPlace > 0 && (
        <p className="note waiting">
          The code that ran may differ: {inPlace === 1 ? "one of them runs" : "both run"} in place. Meson stores such
          files only with <code>--keep-code</code>, and does not see later edits.
        </p>
      )}
      {error !== null && (
        <>
          <p className="soft">The files differ, but cannot be compared.</p>
          <Problem error={error} />
        </>
      )}
      {summary && <p className="soft">{summary}</p>}
      <Diff changes={definition} />
      <Diff changes={ownFiles} />
      {internals.length > 0 && (
        <Folded>
          <Diff changes={internals} />
        </Folded>
      )}
    </div>
  );
}

/** Returns `null` if a side in place has not stored its files. They would all look new or removed. */
async function compareBundles(before: Code, after: Code, signal: AbortSignal): Promise<Change[] | null> {
  const read = async ({ definition, bundle, holder }: Code) => {
    const files = await readBundle(bundle, holder, signal);
    return runsInPlace(definition) && [...files.keys()].every(isInternalFile) ? undefined : files;
  };
  const [old, young] = await Promise.all([read(before), read(after)]);
  return old && young ? compareFiles(old, young) : null;
}
