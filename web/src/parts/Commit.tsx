import type { ReactNode } from "react";
import { CopyButton } from "./CopyButton";

const SHORT_COMMIT = 8;

/** A git commit. `isDirty`: the files differed from it. */
export function Commit({ commit, isDirty }: { commit: string; isDirty: boolean }): ReactNode {
  return (
    <>
      <code title={commit}>{commit.slice(0, SHORT_COMMIT)}</code>
      {isDirty && " with uncommitted changes"}
      <CopyButton text={commit} label="the commit" />
    </>
  );
}
