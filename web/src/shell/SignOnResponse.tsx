import { useQuery } from "@tanstack/react-query";
import { type ReactElement, useState } from "react";
import { type Started, findStarted, finishSignOn } from "../api/signOn";
import { CopyButton } from "../parts/CopyButton";
import { Problem } from "../parts/Problem";

/** The page to which a provider of OpenID Connect sends the browser. */
export function SignOnResponse(): ReactElement {
  const response = location.href;
  const [started] = useState(() => findStarted(response));
  return (
    <main className="sign-in">
      <div className="card">
        {started ? <Finish started={started} response={response} /> : <ForTerminal response={response} />}
      </div>
    </main>
  );
}

function Finish({ started, response }: { started: Started; response: string }) {
  // The provider accepts a code only once.
  const { error } = useQuery({
    queryKey: ["sign-on", response],
    queryFn: () => finishSignOn(started, response),
    retry: false,
    refetchOnReconnect: false,
  });
  return (
    <>
      <h1>Sign in to Meson</h1>
      {error ? (
        <>
          <Problem error={error} />
          <a href={started.page}>Try again</a>
        </>
      ) : (
        <p role="status">Signing in…</p>
      )}
    </>
  );
}

function ForTerminal({ response }: { response: string }) {
  return (
    <>
      <h1>Return to your terminal</h1>
      <p>
        Paste this address where <code>mesonctl login</code> waits for it.
      </p>
      <div className="response">
        <input
          className="search"
          aria-label="Address"
          value={response}
          readOnly
          autoFocus
          onFocus={(event) => event.currentTarget.select()}
        />
        <CopyButton text={response} label="the address" />
      </div>
      <p className="muted">
        Do not send it to another person, who could then act in your name. If you did not run this command,{" "}
        <a href="/">sign in here</a>.
      </p>
    </>
  );
}
