import { useWindowVirtualizer } from "@tanstack/react-virtual";
import { type Key, type ReactNode, useEffect, useLayoutEffect, useRef, useState } from "react";

export interface Column<Row> {
  head: string;
  /** Shown instead of `head`. */
  title?: ReactNode;
  /** Set if the rows are sorted by this column. */
  order?: "ascending" | "descending";
  cell: (row: Row) => ReactNode;
  /** A CSS width. Columns without one share the rest. */
  width?: string;
  /** `hide-s` hides the column on phones, `hide-m` on tablets too. */
  className?: string;
}

interface Props<Row> {
  /** Describes the table for screen readers. */
  label: string;
  columns: Column<Row>[];
  rows: Row[];
  rowKey: (row: Row) => Key;
  rowHeight?: number;
  /** Reads more rows. Called when the last rows come into view. `undefined`: there are no more, or they are on their way. */
  onEnd?: () => void;
}

interface PagedQuery<Row> {
  data?: { pages: { items: Row[] }[] };
  hasNextPage: boolean;
  isFetchingNextPage: boolean;
  fetchNextPage: () => Promise<unknown>;
}

/** Returns what a table needs from `api.useInfiniteQuery`. */
export function listOf<Row>({ data, hasNextPage, isFetchingNextPage, fetchNextPage }: PagedQuery<Row>) {
  return {
    rows: data?.pages.flatMap((page) => page.items),
    onEnd: hasNextPage && !isFetchingNextPage ? () => void fetchNextPage() : undefined,
  };
}

/** A table of any length: only the rows on the screen are in the document. A link with the class `cover` makes its row clickable. */
export function Table<Row>({ label, columns, rows, rowKey, rowHeight = 40, onEnd }: Props<Row>) {
  const body = useRef<HTMLTableSectionElement>(null);
  const [top, setTop] = useState(0);
  // Anything above the table can change its place, so it is measured each time. An equal value does not render again.
  useLayoutEffect(() => setTop(Math.round(body.current!.getBoundingClientRect().top + scrollY)));
  const virtualizer = useWindowVirtualizer({
    count: rows.length,
    estimateSize: () => rowHeight,
    overscan: 12,
    scrollMargin: top,
    getItemKey: (index) => rowKey(rows[index]!),
  });
  const items = virtualizer.getVirtualItems();
  const [first, last] = [items[0], items.at(-1)];
  const above = first ? first.start - top : 0;
  const below = last ? (rows.length - 1 - last.index) * rowHeight : 0;

  const isAtEnd = (last?.index ?? -1) === rows.length - 1;
  const more = useRef(onEnd);
  more.current = onEnd;
  const hasMore = onEnd !== undefined;
  useEffect(() => {
    if (isAtEnd && hasMore) more.current?.();
  }, [isAtEnd, hasMore]);

  return (
    <table aria-label={label} aria-rowcount={rows.length + 1}>
      <colgroup>
        {columns.map(({ head, width, className }) => (
          <col key={head} className={className} style={{ width }} />
        ))}
      </colgroup>
      <thead>
        <tr>
          {columns.map(({ head, title, order, className }) => (
            <th key={head} scope="col" className={className} aria-sort={order}>
              {title ?? head}
            </th>
          ))}
        </tr>
      </thead>
      <tbody ref={body}>
        {above > 0 && <tr aria-hidden className="space" style={{ height: above }} />}
        {items.map(({ key, index }) => (
          <tr key={key} aria-rowindex={index + 2} style={{ height: rowHeight }}>
            {columns.map(({ head, cell, className }) => (
              <td key={head} className={className}>
                {cell(rows[index]!)}
              </td>
            ))}
          </tr>
        ))}
        {below > 0 && <tr aria-hidden className="space" style={{ height: below }} />}
      </tbody>
    </table>
  );
}
