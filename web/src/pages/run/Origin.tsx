import type { ReactNode } from "react";
import type { RunDetail } from "../../api/schema";
import { Commit } from "../../parts/Commit";
import { isInternalTag } from "../../parts/internals";

/** The command and the git commit that a run was started with, and its other tags. */
export function Origin({ run }: { run: RunDetail }): ReactNode {
  const { command, git_commit: commit, git_dirty: dirty, ...others } = run.tags ?? {};
  return (
    <ul className="origin">
      {command && (
        <li>
          <code>{command}</code>
        </li>
      )}
      {commit && (
        <li>
          commit <Commit commit={commit} isDirty={dirty === "true"} />
        </li>
      )}
      {Object.entries(others)
        .filter(([name]) => !isInternalTag(name))
        .map(([name, value]) => (
          <li key={name}>
            {name} <code>{value}</code>
          </li>
        ))}
    </ul>
  );
}
