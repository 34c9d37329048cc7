import { useQuery } from "@tanstack/react-query";
import { client, readPages } from "../../api/client";
import type { ArtifactView } from "../../api/schema";
import type { Source } from "./source";

const PAGE = 500;
const MAX_PAGES = 10;

/** Returns the versions of an artifact, the newest first. The server sorts them by id. */
export function useVersions(name: string) {
  return useQuery({ queryKey: ["get", "/v1/artifacts", name], queryFn: () => findVersions(name) });
}

async function findVersions(name: string): Promise<ArtifactView[]> {
  const found = await readPages(
    (after) => client.GET("/v1/artifacts", { params: { query: { name, after, limit: PAGE } } }),
    MAX_PAGES,
  );
  return found.sort((a, b) => b.created_at.localeCompare(a.created_at));
}

export const contentUrl = ({ name, id, owner = "" }: ArtifactView) =>
  `/v1/artifacts/${encodeURIComponent(name)}/${encodeURIComponent(id)}/content?owner=${encodeURIComponent(owner)}`;

export const sourceOf = (artifact: ArtifactView): Source => {
  const { digest, name, bytes, directory } = artifact;
  return { url: contentUrl(artifact), digest, name, start: 0, bytes, directory };
};

/** Returns what selects a version in the address: its id, or its digest if another owner uses the same id. */
export const choiceOf = (versions: ArtifactView[], { id, digest }: Pick<ArtifactView, "id" | "digest">) =>
  versions.filter((version) => version.id === id).length > 1 ? digest : id;

/** The router has decoded a part of the name, so a percent sign can be left. */
export function decodeName(encoded: string): string {
  return encoded.replace(/%(2[346BC]|3[ABDF]|40)/g, (escape) => decodeURIComponent(escape));
}
