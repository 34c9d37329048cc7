import { useRef } from "react";

/**
 * Returns a function that gives a request its idempotency key. The same request gets the same key while the form is open, so a
 * second click after a lost response starts no second run.
 */
export function useRequestKey(): (request: unknown) => string {
  const keys = useRef(new Map<string, string>());
  return (request) => {
    const text = JSON.stringify(request);
    // `crypto.randomUUID` needs HTTPS.
    const key = keys.current.get(text) ?? `web-${crypto.getRandomValues(new Uint32Array(4)).join("-")}`;
    keys.current.set(text, key);
    return key;
  };
}
