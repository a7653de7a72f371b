// A table of event rows.

import { Badge, SeatLink, Table, Time } from "../../components.js";
import { html } from "../../lib.js";
import { href } from "../../router.js";
import { IdLink } from "../parts/bits.js";

function summary(row) {
  return html`${row.failed && html`<${Badge} tone="bad">failed<//> `}
    <span title=${row.summary}>${row.summary}</span>`;
}

const COLUMNS = [
  { title: "Time", class: "time", cell: (row) => html`<${Time} at=${row.at} />` },
  {
    title: "Type",
    class: "type",
    cell: (row) =>
      html`<a class=${row.failed ? "failed" : ""} href=${href("events", row.id)}>${row.type}</a>`,
  },
  {
    title: "Seat",
    width: "8rem",
    minor: true,
    cell: (row) => html`<${SeatLink} handle=${row.seat} />`,
  },
  { title: "Summary", cell: summary },
  {
    title: "Turn",
    width: "6rem",
    minor: true,
    cell: (row) => html`<${IdLink} to="turns" id=${row.turn_id} short />`,
  },
  { title: "Node", width: "6rem", minor: true, class: "muted", cell: (row) => row.node },
];

export function EventsTable({ rows, empty }) {
  return html`<div class="events">
    <${Table}
      label="Events"
      columns=${COLUMNS}
      rows=${rows}
      rowKey=${(row) => `${row.at} ${row.id}`}
      empty=${empty}
      windowed
    />
  </div>`;
}
