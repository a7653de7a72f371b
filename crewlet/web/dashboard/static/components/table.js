// A table. A long one scrolls, and only the rows in view are in the document.

import { html, store, useEffect, useRef, useState } from "../lib.js";
import { recall, remember, scrollBack } from "../visits.js";
import { Empty } from "./layout.js";

const SHORT = 50;
const STACKED = 500; // such rows differ in height, so all of them are in the document
const ROW_PX = 36; // the height of `.windowed td` in style.css
const IN_VIEW = 20; // at least what fits into the max-height of `.windowed`
const MARGIN = 5;

const NARROW = matchMedia("(max-width: 760px)"); // as in style.css
const phone = store(NARROW.matches);
NARROW.addEventListener("change", () => phone.set(NARROW.matches));

function layoutOf(count, windowed, isPhone) {
  if (windowed && isPhone && count <= STACKED) return "stacked";
  return (windowed ?? count > SHORT) ? "windowed" : "whole";
}

function classOf(column) {
  return [column.number && "number", column.minor && "minor", column.class]
    .filter(Boolean)
    .join(" ");
}

function Spacer({ rows }) {
  if (!rows) return null;
  return html`<tr class="spacer" aria-hidden="true">
    <td style=${{ height: `${rows * ROW_PX}px` }}></td>
  </tr>`;
}

/** `columns`: [{title, cell(row), number, minor, width ("8rem"), class}].
 *  Above 50 rows, or with `windowed`, each row is one line high. `empty` is a text or markup.
 *  On a phone, a row of a `windowed` table wraps, and its `minor` columns follow in small print. */
export function Table({ label, columns, rows, rowKey, rowClass, empty, windowed }) {
  const [top, setTop] = useState(0);
  const layout = layoutOf(rows.length, windowed, phone.use());
  /** @type {Ref<HTMLElement>} */
  const box = useRef();
  useEffect(() => {
    const scroll = recall(`table ${label}`);
    return scroll && box.current ? scrollBack(box.current, scroll) : undefined;
  }, []);
  if (!rows.length) {
    return typeof empty === "object" ? empty : html`<${Empty}>${empty ?? "Nothing to show."}<//>`;
  }
  const long = layout === "windowed";
  const shown = columns.filter(Boolean);
  const first = long ? Math.max(0, Math.min(top, rows.length - IN_VIEW) - MARGIN) : 0;
  const end = long ? Math.min(rows.length, first + IN_VIEW + 2 * MARGIN) : rows.length;
  function scrolled({ currentTarget: { scrollTop } }) {
    remember(`table ${label}`, scrollTop);
    setTop(Math.floor(scrollTop / ROW_PX));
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
    class="table ${layout}"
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
