import type { ReactNode } from "react";
import { Link } from "wouter";
import type { RunDetail } from "../api/schema";
import { describeWhen } from "./RunTime";

/** The way to a page that belongs to a run. `href` leads back to the run. */
export function RunCrumbs({ run, href }: { run: RunDetail; href: string }): ReactNode {
  return (
    <>
      <Link href="/workflows">Workflows</Link> / {run.workflow} / <Link href={href}>run {describeWhen(run)}</Link>
    </>
  );
}
