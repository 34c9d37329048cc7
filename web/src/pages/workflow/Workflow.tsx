import { Link, useLocation, useParams } from "wouter";
import { api, problemOf } from "../../api/client";
import type { WorkflowView } from "../../api/schema";
import { Page } from "../../parts/Page";
import { Problem } from "../../parts/Problem";
import { Prose } from "../../parts/Prose";
import { Numbers } from "../compare/Numbers";
import { LastRuns } from "./LastRuns";
import { Profile } from "./Profile";
import { Starts } from "./Starts";
import { Versions } from "./Versions";
import { WorkflowActions } from "./WorkflowActions";
import { Calendar } from "./days/Calendar";
import "./workflow.css";

const RECENT = 30;

/** A registered workflow: its days, its last runs, when it starts, and its versions. */
export default function Workflow() {
  const { workflow: name = "" } = useParams();
  const [, navigate] = useLocation();
  const path = { workflow: name };
  const { data: workflow, error } = api.useQuery("get", "/v1/workflows/{workflow}", { params: { path } });
  const runs = api.useQuery("get", "/v1/runs", { params: { query: { workflow: name, limit: RECENT } } });
  const isUnregistered = error && problemOf(error).code === "workflow_not_found";
  return (
    <Page
      title={name}
      className="workflow"
      crumbs={<Link href="/workflows">Workflows</Link>}
      info={workflow && <Summary workflow={workflow} />}
      actions={workflow && <WorkflowActions workflow={workflow} />}
    >
      <div className="stack">
        {workflow?.doc && <p className="soft doc">{workflow.doc}</p>}
        {error && !isUnregistered && <Problem error={error} />}
        {runs.error && <Problem error={runs.error} />}
        {isUnregistered && (
          <p className="soft">
            This workflow is not deployed, so it has no versions and no schedule. Deploy its file with{" "}
            <code>mesonctl deploy FILE</code>.
          </p>
        )}
        {workflow?.problem && (
          <p className="note failed">
            <b>The last run could not be started:</b> <Prose text={workflow.problem} />
          </p>
        )}
        {workflow?.schedule && <Calendar key={name} workflow={name} schedule={workflow.schedule} />}
        <div className="columns">
          <div className="stack">
            {runs.data && <LastRuns workflow={name} runs={runs.data.items} />}
            {runs.data && <Numbers runs={runs.data.items} onToggle={(id) => navigate(`/runs/${id}`)} />}
          </div>
          {workflow && (
            <div className="stack">
              <Starts workflow={workflow} />
              <Profile workflow={name} />
            </div>
          )}
        </div>
        {workflow && <Versions workflow={name} current={workflow.version} />}
      </div>
    </Page>
  );
}

function Summary({ workflow: { version, owner, paused } }: { workflow: WorkflowView }) {
  return (
    <span className="soft num">
      version {version}
      {owner && ` · ${owner}`}
      {paused && ` · paused${paused.by && ` by ${paused.by}`}${paused.note && `: ${paused.note}`}`}
    </span>
  );
}
