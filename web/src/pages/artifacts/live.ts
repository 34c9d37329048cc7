// A version is live while an alias names it.
import type { AliasView, ArtifactView } from "../../api/schema";

/** Returns the aliases of an artifact: `champion` first, and then the one that has moved last. */
export function aliasesOf(name: string, all: AliasView[] = []): AliasView[] {
  const isChampion = ({ alias }: AliasView): number => Number(alias === `${name}@champion`);
  const movedAt = ({ history }: AliasView): string => history[0]?.at ?? "";
  return all
    .filter(({ alias }) => alias.startsWith(`${name}@`))
    .sort((a, b) => isChampion(b) - isChampion(a) || movedAt(b).localeCompare(movedAt(a)));
}

export const isNamedBy = ({ id, digest, owner }: ArtifactView, alias: AliasView): boolean =>
  alias.history[0]?.id === id && alias.history[0].digest === digest && alias.owner === (owner ?? alias.owner);

/** Returns the version of the first alias that names one of these versions. */
export function liveVersion(versions: ArtifactView[], aliases: AliasView[]): ArtifactView | undefined {
  return aliases.flatMap((alias) => versions.find((version) => isNamedBy(version, alias)) ?? [])[0];
}
