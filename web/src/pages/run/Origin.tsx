import type { ReactNode } from "react";
import type { RunDetail } from "../../api/schema";
import { CopyButton } from "../../parts/CopyButton";
import { isInternalTag } from "../../parts/internals";

const SHORT_COMMIT = 8;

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
          commit <code title={commit}>{commit.slice(0, SHORT_COMMIT)}</code>
          {dirty === "true" && " with uncommitted changes"}
          <CopyButton text={commit} label="the commit" />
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
