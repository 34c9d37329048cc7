import type { ReactNode } from "react";
import { formatDigits } from "../amounts";
import type { Line } from "./lines";
import "./curves.css";

/** A longer list scrolls. */
const VISIBLE_ROWS = 8;

/** A metric that was logged only once in each training, as numbers. */
export function Points({ name, lines }: { name: string; lines: Line[] }): ReactNode {
  return (
    <ul className="points num" aria-label={name} tabIndex={lines.length > VISIBLE_ROWS ? 0 : undefined}>
      {lines.map(({ key, label, color, curve: { last } }) => (
        <li key={key}>
          {label && <i className="swatch" style={{ background: color }} />}
          {typeof last === "number" ? <b title={String(last)}>{formatDigits(last)}</b> : <b className="error">NaN</b>}
          {label && <span className="soft">{label}</span>}
        </li>
      ))}
    </ul>
  );
}
