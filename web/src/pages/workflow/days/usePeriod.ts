import { useSearchParams } from "wouter";
import { api } from "../../../api/client";
import { type Period, latestPeriod } from "./period";

/** The number of next times from which the usual gap of a schedule is calculated. */
const SAMPLE = 50;

/** Returns the period in the URL, or else the latest one. `undefined`: the schedule is not read yet. */
export function usePeriod(workflow: string, zone: string): [Period | undefined, (period: Period) => void] {
  const [params, setParams] = useSearchParams();
  const [from, to] = [params.get("from") ?? "", params.get("to") ?? ""];
  const isChosen = [from, to].every((it) => /^\d{4}-\d\d-\d\d/.test(it) && Number.isFinite(Date.parse(it)));
  const { data, isPending, dataUpdatedAt, errorUpdatedAt } = api.useQuery(
    "get",
    "/v1/workflows/{workflow}/schedule",
    { params: { path: { workflow }, query: { limit: SAMPLE } } },
    { enabled: !isChosen },
  );
  const set = (period: Period): void => setParams({ ...Object.fromEntries(params), ...period }, { replace: true });
  if (isChosen) return [{ from, to }, set];
  return [isPending ? undefined : latestPeriod(data?.next ?? [], zone, dataUpdatedAt || errorUpdatedAt), set];
}
