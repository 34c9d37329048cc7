import { client, errorOf } from "../../api/client";
import { formatBytes } from "../amounts";
import { unpack } from "./tar";

/** All files are in the memory of the page. */
const MAX_BYTES = 256 * 2 ** 20;

/** The run, the registered workflow or the version (`NAME/ID`) that has a bundle. The coordinator sends the bundle if the user may see its holder. */
export type Holder = { run: string } | { workflow: string } | { version: string };

/** Returns the files of a bundle by their paths, and none without a digest. Refuses a large project before its download. */
export async function readBundle(
  digest: string | null | undefined,
  holder: Holder,
  signal: AbortSignal,
): Promise<Map<string, Uint8Array>> {
  if (!digest) return new Map();
  const { error, response } = await client.GET("/v1/bundles/{digest}", {
    params: { path: { digest }, query: holder },
    parseAs: "stream",
    signal,
  });
  if (error) throw errorOf(error);
  const bytes = Number(response.headers.get("content-length"));
  if (bytes > MAX_BYTES) {
    await response.body?.cancel();
    const message = `cannot show the files: they have ${formatBytes(bytes)}, and the limit is ${formatBytes(MAX_BYTES)}`;
    throw errorOf({ error: { code: "too_large", message, remedy: `download the tar file from ${response.url}` } });
  }
  return unpack(await response.blob());
}
