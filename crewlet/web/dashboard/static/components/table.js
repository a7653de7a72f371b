// A table. A long one scrolls, and only the rows in view are in the document.

import { html, useEffect, useRef, useState } from "../lib.js";
import { recall, remember, scrollBack } from "../visits.js";
import { Empty } from "./layout.js";

const SHORT = 50;
const ROW_PX = 36; // the height of `.windowed td` in style.css
const IN_VIEW = 20; // at least what fits into the max-height of `.windowed`
const MARGIN = 5;

function classOf(column) {
  return [column.number && "number", column.minor && "minor", column.class]
    .filter(Boolean)
    .join(" ");
}

// One cell without a colspan: a span would keep the columns that a phone hides.
function Spacer({ rows }) {
  if (!rows) return null;
  return html`<tr class="spacer" aria-hidden="true">
    <td style=${{ height: `${rows * ROW_PX}px` }}></td>
  </tr>`;
}

/** `columns`: [{title, cell(row), number, minor, width ("8rem"), class}].
 *  Above 50 rows, or with `windowed`, each row is one line high. `empty` is a text or markup.
 *  On a phone, only `windowed` hides the `minor` columns, so its rows must link to their whole. */
export function Table({ label, columns, rows, rowKey, rowClass, empty, windowed }) {
  const [top, setTop] = useState(0);
  /** @type {Ref<HTMLElement>} */
  const box = useRef();
  useEffect(() => {
    const scroll = recall(`table ${label}`);
    return scroll && box.current ? scrollBack(box.current, scroll) : undefined;
  }, []);
  if (!rows.length) {
    return typeof empty === "object" ? empty : html`<${Empty}>${empty ?? "Nothing to show."}<//>`;
  }
  const long = windowed ?? rows.length > SHORT;
  const shown = columns.filter(Boolean);
  const first = long ? Math.max(0, Math.min(top, rows.length - IN_VIEW) - MARGIN) : 0;
  const end = long ? Math.min(rows.length, first + IN_VIEW + 2 * MARGIN) : rows.length;
  function scrolled() {
    remember(`table ${label}`, box.current.scrollTop);
    setTop(Math.floor(box.current.scrollTop / ROW_PX));
  }
  const heading = (column) =>
    html`<th scope="col" class=${classOf(column)} style=${{ width: column.width }}>
      ${column.title}
    </th>`;
  const caption = ({ title, label: plain = "" }) => (typeof title === "string" ? title : plain);
  const cell = (column, row) =>
    html`<td class=${classOf(column)} data-label=${caption(column)}>${column.cell(row)}</td>`;
  const line = (row, index) =>
    html`<tr
      key=${rowKey ? rowKey(row) : first + index}
      class=${rowClass?.(row)}
      aria-rowindex=${first + index + 2}
    >
      ${shown.map((column) => cell(column, row))}
    </tr>`;
  return html`<div
    ref=${box}
    class="table ${long ? "windowed" : "whole"} ${windowed ? "fitted" : ""}"
    role="group"
    aria-label=${label}
    tabindex="0"
    onScroll=${long ? scrolled : null}
  >
    <table aria-label=${label} aria-rowcount=${rows.length + 1}>
      <thead>
        <tr aria-rowindex="1">${shown.map(heading)}</tr>
      </thead>
      <tbody>
        <${Spacer} key="above" rows=${first} />
        ${rows.slice(first, end).map(line)}
        <${Spacer} key="below" rows=${rows.length - end} />
      </tbody>
    </table>
  </div>`;
}
