import { Suspense, lazy, useState } from "react";
import { Redirect, Route, Switch, useLocation } from "wouter";
import { problemOf } from "../api/client";
import { useSession } from "../api/session";
import { RETURN_PATH } from "../api/signOn";
import { useConnected } from "../live/live";
import { Page } from "../parts/Page";
import { Toasts } from "../parts/Toast";
import { useKeys } from "../parts/keys";
import { routes } from "../routes";
import { ErrorBoundary } from "./ErrorBoundary";
import { Foot } from "./Foot";
import { Incomplete } from "./Incomplete";
import { Nav } from "./Nav";
import { SignIn } from "./SignIn";
import { SignOnResponse } from "./SignOnResponse";
import { theme } from "./theme";

const KeyList = lazy(() => import("./KeyList"));

export function Shell() {
  const [location, navigate] = useLocation();
  const [showsKeys, setShowsKeys] = useState(false);
  const { error } = useSession();
  document.documentElement.dataset.theme = theme.use();

  const toPages = routes.flatMap(({ path, nav, key }) =>
    nav && key ? [{ keys: `g ${key}`, label: `Go to ${nav}`, run: () => navigate(path) }] : [],
  );
  useKeys([...toPages, { keys: "?", label: "List the keys", run: () => setShowsKeys(true) }]);

  if (location.startsWith(RETURN_PATH)) return <SignOnResponse />;
  if (error && problemOf(error).code === "unauthorized") return <SignIn />;
  return (
    <div className="shell">
      <a href="#main" className="skip btn">
        Skip to the page
      </a>
      <div className="side">
        <Nav />
        <Foot onShowKeys={() => setShowsKeys(true)} />
      </div>
      <main id="main" tabIndex={-1}>
        <Incomplete />
        <ErrorBoundary key={location}>
          <Suspense>
            <Switch>
              {routes.map(({ path, page }) => (
                <Route key={path} path={path} component={page} />
              ))}
              <Route path="/">
                <Redirect to={routes[0]!.path} replace />
              </Route>
              <Route>
                <Page title="Page not found">
                  <p>The address has a mistake, or the page was removed.</p>
                </Page>
              </Route>
            </Switch>
          </Suspense>
        </ErrorBoundary>
      </main>
      <Disconnected />
      <Toasts />
      <Suspense>{showsKeys && <KeyList onClose={() => setShowsKeys(false)} />}</Suspense>
    </div>
  );
}

function Disconnected() {
  const isConnected = useConnected();
  return (
    <div role="status" className="disconnected" hidden={isConnected}>
      {!isConnected && "Disconnected, trying again"}
    </div>
  );
}
