// The conversations of the fleet, the one with the latest turn first.

import { AgentFilter, Badge, Card, Filters, Loaded, Page, Table, Time } from "../../components.js";
import { number } from "../../format.js";
import { html } from "../../lib.js";
import { href } from "../../router.js";
import { useTitle } from "../../titles.js";
import { NoRows, costOf, pick } from "../parts/bits.js";
import { More, usePages } from "../parts/paging.js";
import { PeriodFilter, Refresh, usePeriod } from "../parts/period.js";
import { placeOf } from "../parts/subject.js";

function Name({ id }) {
  const title = useTitle(placeOf(id).item);
  const text = title ? `${placeOf(id).item} ${title}` : id;
  return html`<a href=${href("conversations", id)} title=${id}>${text}</a>`;
}

const FIGURE = { width: "6rem", number: true, minor: true };

const COLUMNS = [
  { title: "Conversation", cell: (row) => html`<${Name} id=${row.key} />` },
  { title: "Seats", minor: true, cell: (row) => row.seats.join(", ") },
  { title: "Last turn", class: "time", cell: (row) => html`<${Time} at=${row.last_at} ago />` },
  { title: "Turns", ...FIGURE, cell: (row) => number(row.turns) },
  {
    title: "Failed",
    ...FIGURE,
    cell: (row) => (row.failed ? html`<${Badge} tone="bad">${number(row.failed)}<//>` : "–"),
  },
  { title: "Tokens", ...FIGURE, cell: (row) => number(row.tokens || null) },
  { title: "Cost", ...FIGURE, cell: (row) => costOf(row.spend) ?? "–" },
];

export default function Conversations({ query }) {
  const found = usePages("/conversations", { ...pick(query, ["seat"]), ...usePeriod(query) });
  const table = (page) =>
    html`<${Table}
        label="Conversations"
        columns=${COLUMNS}
        rows=${page.rows}
        rowKey=${(row) => row.key}
        empty=${html`<${NoRows} plural="conversations" page=${page}>
          An issue, a pull request or a chat thread appears here after its first turn.
        <//>`}
        windowed
      />
      <${More} of=${found} noun="conversation" />`;
  return html`<${Page}
    title="Conversations"
    actions=${html`<${Refresh} />`}
    coverage=${found.data?.coverage}
  >
    <${Filters}><${AgentFilter} /><${PeriodFilter} /><//>
    <${Card} class="conversations"><${Loaded} of=${found}>${table}<//><//>
  <//>`;
}
