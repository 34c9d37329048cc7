import { keepPreviousData } from "@tanstack/react-query";
import { type ReactNode, useState } from "react";
import { api } from "../../../api/client";
import type { ScheduleView } from "../../../api/schema";
import { useCan } from "../../../api/session";
import { Button } from "../../../parts/Button";
import { Card } from "../../../parts/Card";
import { Problem } from "../../../parts/Problem";
import { StateChip } from "../../../parts/StateChip";
import { formatCount, formatPlural } from "../../../parts/amounts";
import { DayDialog } from "./DayDialog";
import { DayGrid } from "./DayGrid";
import { PeriodChoice } from "./PeriodChoice";
import { countStates, dayStateOf, withFindings } from "./dayStates";
import { zoneOf } from "./period";
import { usePeriod } from "./usePeriod";
import "./calendar.css";

/** The past times of a schedule with their outcomes. */
export function Calendar({ workflow, schedule }: { workflow: string; schedule: ScheduleView }): ReactNode {
  const zone = zoneOf(schedule.times);
  const [period, setPeriod] = usePeriod(workflow, zone);
  const [opened, setOpened] = useState<string>();
  const mayCheck = useCan("author");
  const params = { path: { workflow }, query: period };
  const { data, error, isPlaceholderData } = api.useQuery(
    "get",
    "/v1/workflows/{workflow}/days",
    { params },
    { enabled: period !== undefined, placeholderData: keepPreviousData },
  );
  const check = api.useMutation("post", "/v1/workflows/{workflow}/days/check", { meta: { showsErrors: true } });
  if (!period) return null;
  const days = withFindings(data?.days ?? [], check.data?.days);
  const day = days.find(({ time }) => time === opened);
  const stale = days.filter(({ state }) => state === "stale").length;
  const unchecked = days.filter(({ state, note }) => state === "succeeded" && note).length;
  return (
    <Card
      title="Days"
      className="calendar"
      actions={<PeriodChoice period={period} zone={zone} onChange={(it) => (check.reset(), setPeriod(it))} />}
    >
      <div className="content stack" aria-busy={isPlaceholderData}>
        {error && <Problem error={error} />}
        {check.error && <Problem error={check.error} />}
        {Boolean(data?.missing?.length) && (
          <p className="note waiting">
            Some shards of other regions are unavailable. They may have runs of days that appear as missing.
          </p>
        )}
        {data && (
          <div className="summary">
            <ul aria-label="Days by state">
              {countStates(days).map(([state, count]) => (
                <li key={state}>
                  <StateChip state={{ ...dayStateOf(state), label: `${formatCount(count)} ${state}` }} />
                </li>
              ))}
            </ul>
            <span className="muted grow">in {zone}</span>
            <span role="status" className="soft">
              {check.isPending && "Agents are checking the data…"}
              {check.data && `Checked: ${formatPlural(stale, "stale day")}.`}
              {unchecked > 0 && ` Not checked: ${formatPlural(unchecked, "day")}, with the cause in the note.`}
            </span>
            {mayCheck && (
              <Button busy={check.isPending} onClick={() => check.mutate({ params })}>
                Find stale days
              </Button>
            )}
          </div>
        )}
        {data && <DayGrid days={days} onOpen={setOpened} />}
      </div>
      {day && <DayDialog key={day.time} workflow={workflow} day={day} onClose={() => setOpened(undefined)} />}
    </Card>
  );
}
