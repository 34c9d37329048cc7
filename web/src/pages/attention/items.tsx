import type { ReactNode } from "react";
import { Link } from "wouter";
import { api } from "../../api/client";
import type { ApprovalView, NodeView, PoolView, RunSummary, WorkflowView } from "../../api/schema";
import { useCan } from "../../api/session";
import { Button } from "../../parts/Button";
import { Explanation, Prose } from "../../parts/Prose";
import { ForTime } from "../../parts/RunTime";
import { StateChip } from "../../parts/StateChip";
import { toast } from "../../parts/Toast";
import { Time } from "../../parts/Time";
import { namedTimeOf } from "../../parts/zoned";
import { placeOf } from "../cluster/place";
import { Release } from "../pools/Release";
import { stateOfPool } from "../pools/state";
import { Decision } from "../step/Approval";
import { type Attention, refreshAttention } from "./findProblems";

interface ItemProps {
  state: string;
  title: ReactNode;
  /** The time of a run, in the zone of its schedule. */
  time?: string | null;
  /** When it began, and for whom. */
  when: ReactNode;
  /** The cause, in one sentence. */
  children: ReactNode;
  actions?: ReactNode;
}

function Item({ state, title, time, when, children, actions }: ItemProps) {
  return (
    <li>
      <StateChip state={state} />
      <div className="cause">
        <b>{title}</b>
        <ForTime time={time} /> <span className="muted">{when}</span>
        {children}
      </div>
      <div className="buttons">{actions}</div>
    </li>
  );
}

export function ApprovalItem({ approval }: { approval: ApprovalView }) {
  const { run, step, workflow, message, since, until } = approval;
  const { data } = api.useQuery("get", "/v1/runs/{run}", { params: { path: { run } } });
  return (
    <Item
      state="approval"
      title={<Link href={`/runs/${run}?step=${step}`}>{workflow}</Link>}
      time={data && namedTimeOf(data)}
      when={
        <>
          asked <Time at={since} />
          {until && (
            <>
              , fails <Time at={until} />
            </>
          )}
        </>
      }
      actions={<Decision approval={approval} onDecided={() => void refreshAttention()} />}
    >
      <p>{message}</p>
    </Item>
  );
}

export function FailedItem({ run: { id, workflow, time, finished_at } }: { run: Attention["failed"][number] }) {
  const { data } = api.useQuery("get", "/v1/runs/{run}", { params: { path: { run: id } } });
  const [cause, ...details] = data?.error?.split("\n") ?? [];
  const last = details.findLast((line) => line.trim() !== "");
  return (
    <Item
      state="failed"
      title={<Link href={`/runs/${id}`}>{workflow}</Link>}
      time={time}
      when={finished_at && <Time at={finished_at} />}
      actions={<Retry run={id} workflow={workflow} />}
    >
      <p>{cause ?? <>&nbsp;</>}</p>
      {last && <code className="cut">{last}</code>}
      <Undelivered run={id} />
    </Item>
  );
}

export function StuckItem({ run: { id, workflow, time, started_at } }: { run: RunSummary }) {
  return (
    <Item
      state="stuck"
      title={<Link href={`/runs/${id}`}>{workflow}</Link>}
      time={time}
      when={
        started_at && (
          <>
            started <Time at={started_at} />
          </>
        )
      }
      actions={<Retry run={id} workflow={workflow} />}
    >
      <Why run={id} />
      <Undelivered run={id} />
    </Item>
  );
}

export function LateItem({ run: { id, workflow, time, state, paused, due_at } }: { run: RunSummary }) {
  const mayResume = useCan("author");
  const resume = api.useMutation("post", "/v1/runs/{run}/resume", { onSuccess: refreshAttention });
  return (
    <Item
      state={state}
      title={<Link href={`/runs/${id}`}>{workflow}</Link>}
      time={time}
      when={
        due_at && (
          <>
            was due <Time at={due_at} />
          </>
        )
      }
      actions={
        paused && mayResume ? (
          <Button busy={resume.isPending} onClick={() => resume.mutate({ params: { path: { run: id } } })}>
            Resume
          </Button>
        ) : (
          <Link href={`/runs/${id}`} className="btn">
            Open
          </Link>
        )
      }
    >
      <Why run={id} />
      <Undelivered run={id} />
    </Item>
  );
}

export function BlockedItem({ workflow: { name, problem } }: { workflow: WorkflowView }) {
  return (
    <Item state="failed" title={<Link href={`/workflows/${name}`}>{name}</Link>} when="starts no runs">
      <p>
        <Prose text={problem ?? ""} />
      </p>
    </Item>
  );
}

export function PoolItem({ pool }: { pool: PoolView }) {
  const { name, brake, problem, remarks = [] } = pool;
  return (
    <Item
      state={stateOfPool(pool)}
      title={<Link href="/pools">{name}</Link>}
      when={
        brake && (
          <>
            starts no steps since <Time at={brake.since} />
          </>
        )
      }
      actions={brake && <Release pool={name} />}
    >
      <p>{brake?.reason ?? problem ?? remarks[0] ?? "The pool is not connected to its resource manager."}</p>
    </Item>
  );
}

export function NodeItem({ node }: { node: NodeView }) {
  return (
    <Item state={node.state} title={<Link href="/cluster">coordinator {node.id}</Link>} when={placeOf(node)}>
      <p>{node.problem ?? "The coordinator does not answer."}</p>
    </Item>
  );
}

function Retry({ run, workflow }: { run: string; workflow: string }) {
  const mayRetry = useCan("author");
  const retry = api.useMutation("post", "/v1/runs/{run}/retry", {
    onSuccess: () => {
      toast(`${workflow} runs again`);
      return refreshAttention();
    },
  });
  if (!mayRetry) return null;
  return (
    <Button busy={retry.isPending} onClick={() => retry.mutate({ params: { path: { run } }, body: {} })}>
      Retry
    </Button>
  );
}

/** Why the run does not continue, or what it does now. */
function Why({ run }: { run: string }) {
  const { data } = api.useQuery("get", "/v1/runs/{run}/explain", { params: { path: { run } } });
  const summary = data && (data.summary ?? data.steps.map(({ step, summary }) => `${step}: ${summary}`)[0]);
  return <p>{summary ? <Explanation text={summary} /> : <>&nbsp;</>}</p>;
}

/** Notifications about the run that did not reach their targets. */
function Undelivered({ run }: { run: string }) {
  const { data } = api.useQuery("get", "/v1/runs/{run}", { params: { path: { run } } });
  return data?.undelivered?.map(({ type, target, error }) => (
    <p key={`${type} ${target}`} className="error">
      {target} did not get the notification {type}: {error}
    </p>
  ));
}
