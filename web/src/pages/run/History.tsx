import { api } from "../../api/client";
import type { EventView } from "../../api/schema";
import { FoldedCard } from "../../parts/FoldedCard";
import { Problem } from "../../parts/Problem";
import { type Column, Table } from "../../parts/Table";
import { ClockTime } from "../../parts/Time";

const PAGE = 200;

const COLUMNS: Column<EventView>[] = [
  { head: "Time", width: "108px", cell: ({ time }) => <ClockTime at={time} /> },
  { head: "Event", cell: (event) => <span title={event.text}>{textOf(event)}</span> },
];

/** A look that finds no data counts as a failed attempt, but the step only waits. */
function textOf({ kind, step, attempt, failure, text }: EventView): string {
  const isWaiting = kind === "attempt_failed" && failure?.cause === "data_missing";
  return isWaiting ? `${step}: look ${attempt} has not found the data yet` : text.split("\n").join(" · ");
}

/** All events of the run, in order. They are only read when someone opens the list. */
export function History({ run }: { run: string }) {
  return (
    <FoldedCard title="History">
      <Events run={run} />
    </FoldedCard>
  );
}

function Events({ run }: { run: string }) {
  const { data, error, hasNextPage, isFetchingNextPage, fetchNextPage } = api.useInfiniteQuery(
    "get",
    "/v1/runs/{run}/events",
    { params: { path: { run }, query: { limit: PAGE } } },
    {
      pageParamName: "after",
      initialPageParam: 0,
      getNextPageParam: (page) => (page.length < PAGE ? undefined : page.at(-1)?.seq),
    },
  );
  const onEnd = hasNextPage && !isFetchingNextPage ? () => void fetchNextPage() : undefined;
  if (error) return <Problem error={error} />;
  return (
    <Table
      label="Events"
      columns={COLUMNS}
      rows={data?.pages.flat() ?? []}
      rowKey={(event) => event.seq}
      rowHeight={30}
      onEnd={onEnd}
    />
  );
}
