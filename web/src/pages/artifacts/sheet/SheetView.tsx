import { keepPreviousData, useQuery } from "@tanstack/react-query";
import { type ReactNode, useState } from "react";
import { Button } from "../../../parts/Button";
import { Problem } from "../../../parts/Problem";
import { SearchField } from "../../../parts/SearchField";
import { formatCount, formatPlural } from "../../../parts/amounts";
import type { Content } from "../content";
import type { Source } from "../source";
import { sheetOfRows } from "./csv";
import { readSheet } from "./readSheet";
import { COLUMNS, type Sheet, type SheetColumn, type Wanted } from "./sheet";

interface Props {
  source: Source;
  content: Extract<Content, { kind: "table" | "parquet" | "array" }>;
  /** The number of rows before a click shows more. */
  firstRows: number;
}

/** The first rows of a table, with the type and a summary of each column. A wide table shows some columns at a time. */
export function SheetView({ source, content, firstRows }: Props): ReactNode {
  const [wanted, setWanted] = useState<Wanted>({ search: "", first: 0 });
  const [showsAll, setShowsAll] = useState(false);
  const { data, error, isPlaceholderData } = useQuery({
    queryKey: ["sheet", source.digest, source.start, wanted],
    queryFn: ({ signal }) =>
      content.kind === "table"
        ? sheetOfRows(content.rows, content.isCut, wanted)
        : readSheet({ kind: content.kind, source, wanted }, signal),
    staleTime: "static",
    placeholderData: keepPreviousData,
  });
  if (error) return <Problem error={error} />;
  if (!data) return <p className="content muted">Reading…</p>;
  const rows = Math.max(0, ...data.columns.map(({ cells }) => cells.length));
  const damaged = data.columns.filter(({ problem }) => problem);
  return (
    <div className="sheet" aria-busy={isPlaceholderData}>
      <div className="bar">
        <span className="soft num grow">{sizeOf(data)}</span>
        {data.columnCount > COLUMNS && <ColumnChoice sheet={data} wanted={wanted} onChange={setWanted} />}
      </div>
      {content.kind === "table" && content.notes.length > 0 && (
        <pre className="text notes" tabIndex={0}>
          {content.notes.join("\n")}
        </pre>
      )}
      {damaged[0] && (
        <p className="note failed" role="alert">
          Cannot read {damaged.length > 1 ? `${damaged.length} columns, such as` : "the column"} {damaged[0].name}:{" "}
          {damaged[0].problem}. Download the file to examine it.
        </p>
      )}
      {data.columns.length > 0 && (
        <Cells name={source.name} columns={data.columns} rows={showsAll ? rows : Math.min(rows, firstRows)} />
      )}
      <div className="bar">
        {!showsAll && rows > firstRows && (
          <Button onClick={() => setShowsAll(true)}>
            Show {rows === data.rowCount ? "all" : "the first"} {formatCount(rows)} rows
          </Button>
        )}
        <span className="muted">
          The summaries describe{" "}
          {data.summarized === data.rowCount ? "all rows" : `the first ${formatPlural(data.summarized, "row")}`}.
        </span>
      </div>
    </div>
  );
}

function sizeOf({ rowCount, columnCount, summarized, shape }: Sheet): string {
  if (shape) return `Array of ${shape.map(formatCount).join(" × ") || "one value"}`;
  const rows = rowCount === undefined ? `More than ${formatPlural(summarized, "row")}` : formatPlural(rowCount, "row");
  return `${rows}, ${formatPlural(columnCount, "column")}`;
}

interface ChoiceProps {
  sheet: Sheet;
  wanted: Wanted;
  onChange: (wanted: Wanted) => void;
}

function ColumnChoice({ sheet: { matchCount }, wanted: { search, first }, onChange }: ChoiceProps) {
  const last = Math.min(first + COLUMNS, matchCount);
  const button = (label: string, sign: string, to: number) => (
    <Button aria-label={label} busy={to < 0 || to >= matchCount} onClick={() => onChange({ search, first: to })}>
      {sign}
    </Button>
  );
  return (
    <>
      <SearchField label="Find a column" value={search} onChange={(search) => onChange({ search, first: 0 })} />
      <span className="turn">
        <span className="muted num" role="status">
          {matchCount === 0
            ? "No column matches"
            : `${formatCount(first + 1)} to ${formatCount(last)} of ${formatCount(matchCount)}`}
        </span>
        {button("Previous columns", "‹", first - COLUMNS)}
        {button("Next columns", "›", first + COLUMNS)}
      </span>
    </>
  );
}

function Cells({ name, columns, rows }: { name: string; columns: SheetColumn[]; rows: number }) {
  const look = ({ isNumeric }: SheetColumn) => (isNumeric ? "number" : undefined);
  return (
    <div className="cells scrolls" tabIndex={0} role="region" aria-label={`Rows of ${name}`}>
      <table>
        <thead>
          <tr>
            {columns.map((column, i) => (
              <th key={i} scope="col" className={look(column)}>
                <b title={column.name}>{column.name || "(no name)"}</b>
                <span>{column.type}</span>
                {column.range && <span>{[...new Set(column.range)].join(" to ")}</span>}
                {Boolean(column.missing) && <span className="gaps">{formatCount(column.missing!)} missing</span>}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {Array.from({ length: rows }, (_, row) => (
            <tr key={row}>
              {columns.map((column, i) => {
                const cell = column.cells[row];
                return (
                  <td key={i} className={look(column)} title={cell?.full ?? cell?.text}>
                    {cell ? cell.text : <span className="muted">{cell === null ? "–" : "?"}</span>}
                  </td>
                );
              })}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
