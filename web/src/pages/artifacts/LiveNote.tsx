import type { ReactNode } from "react";
import type { AliasView, ArtifactView } from "../../api/schema";
import { isNamedBy } from "./live";

interface Props {
  /** The version on the page. */
  artifact: ArtifactView;
  /** The newest first. */
  versions: ArtifactView[];
  aliases: AliasView[];
  onSelect: (version: Pick<ArtifactView, "id" | "digest">) => void;
}

/** Says that the version on the page is not live, or that a newer one is not. */
export function LiveNote({ artifact, versions, aliases: all, onSelect }: Props): ReactNode {
  const aliases = all.filter(({ owner }) => owner === (artifact.owner ?? owner));
  const link = (version: Pick<ArtifactView, "id" | "digest">): ReactNode => (
    <button type="button" className="link" onClick={() => onSelect(version)}>
      {version.id}
    </button>
  );
  const own = aliases.find((alias) => isNamedBy(artifact, alias));
  if (!own) {
    const live = aliases[0]?.history[0];
    return (
      live && (
        <p className="note waiting live">
          <b>This version is not live.</b> {aliases[0]!.alias} names {link(live)}.
        </p>
      )
    );
  }
  const newer = versions
    .slice(0, versions.indexOf(artifact))
    .find((version) => version.owner === artifact.owner && !aliases.some((alias) => isNamedBy(version, alias)));
  return (
    newer && (
      <p className="note idle live">
        <b>{own.alias} names this version.</b> The newer version {link(newer)} is not live.
      </p>
    )
  );
}
