import { client, errorOf } from "./client";

/** A sign-on that this tab has started. */
export interface Started {
  flow: string;
  /** The page that the person wanted to see. */
  page: string;
}

/** Providers send the browser back to this path, followed by their name. */
export const RETURN_PATH = "/sign-on/";

/** The state in the addresses connects the start of a sign-on with its response. */
function storageKey(url: string): string {
  return `sign-on ${new URL(url).searchParams.get("state")}`;
}

/** Sends the browser to a provider. */
export async function startSignOn(provider: string): Promise<void> {
  const { data, error } = await client.POST("/v1/sign-on/start", { body: { provider } });
  if (!data) throw errorOf(error);
  const started: Started = { flow: data.flow, page: location.href };
  sessionStorage.setItem(storageKey(data.url), JSON.stringify(started));
  location.assign(data.url);
}

/** Returns the sign-on to which this response belongs. `undefined`: `mesonctl login` has started it. */
export function findStarted(response: string): Started | undefined {
  const stored = sessionStorage.getItem(storageKey(response));
  return stored === null ? undefined : (JSON.parse(stored) as Started);
}

/** Gets the cookie, and opens the page that the person wanted to see. */
export async function finishSignOn({ flow, page }: Started, response: string): Promise<null> {
  const { error } = await client.POST("/v1/sign-on/session", { body: { flow, response } });
  if (error) throw errorOf(error);
  sessionStorage.removeItem(storageKey(response));
  location.replace(page);
  return null;
}
