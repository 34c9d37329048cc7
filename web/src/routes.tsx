import { type ComponentType, type LazyExoticComponent, lazy } from "react";
import { useAttentionCount } from "./pages/attention/findProblems";

export interface Route {
  /** The way of writing paths is that of wouter: `/runs/:run`. */
  path: string;
  page: LazyExoticComponent<ComponentType>;
  /** The name in the navigation. Pages without one are reached from other pages. */
  nav?: string;
  /** The second key after `g`. */
  key?: string;
  /** A hook for the number beside the name. */
  useCount?: () => number;
}

/** All pages. The navigation has the same order. */
export const routes: Route[] = [
  { path: "/workflows", nav: "Workflows", key: "w", page: lazy(() => import("./pages/workflows/Workflows")) },
  { path: "/workflows/:workflow", page: lazy(() => import("./pages/workflow/Workflow")) },
  { path: "/runs", nav: "Runs", key: "r", page: lazy(() => import("./pages/runs/Runs")) },
  { path: "/runs/:run", page: lazy(() => import("./pages/run/Run")) },
  { path: "/runs/:run/steps/:step", page: lazy(() => import("./pages/step/Step")) },
  { path: "/runs/:run/loops/:step", page: lazy(() => import("./pages/loop/Loop")) },
  { path: "/runs/:run/code", page: lazy(() => import("./pages/code/Code")) },
  { path: "/compare", page: lazy(() => import("./pages/compare/Compare")) },
  {
    path: "/attention",
    nav: "Attention",
    key: "a",
    page: lazy(() => import("./pages/attention/Attention")),
    useCount: useAttentionCount,
  },
  { path: "/artifacts", nav: "Artifacts", key: "f", page: lazy(() => import("./pages/artifacts/Artifacts")) },
  { path: "/artifacts/:name", page: lazy(() => import("./pages/artifacts/Artifact")) },
  { path: "/artifacts/:name/code", page: lazy(() => import("./pages/code/VersionCode")) },
  { path: "/pools", nav: "Pools", key: "p", page: lazy(() => import("./pages/pools/Pools")) },
  { path: "/cluster", nav: "Cluster", key: "c", page: lazy(() => import("./pages/cluster/Cluster")) },
];
