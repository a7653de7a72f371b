// The conversations of the fleet, the one with the latest turn first.

import { AgentFilter, Badge, Card, Filters, Loaded, Page, Table, Time } from "../../components.js";
import { number } from "../../format.js";
import { html } from "../../lib.js";
import { nameOf, roster } from "../../roster.js";
import { href } from "../../router.js";
import { useTitle } from "../../titles.js";
import { NoRows, costOf, pick } from "../parts/bits.js";
import { More, useLivePages } from "../parts/paging.js";
import { PeriodFilter, Refresh, usePeriod } from "../parts/period.js";
import { conversationName, placeOf } from "../parts/subject.js";

function Name({ row }) {
  const { item } = placeOf(row.key);
  const title = useTitle(item);
  const text = item ? `${item} ${title ?? ""}` : conversationName(row);
  return html`<a href=${href("conversations", row.key)}><bdi>${text}</bdi></a>`;
}

const FIGURE = { width: "6rem", number: true, minor: true };

const COLUMNS = [
  { title: "Conversation", cell: (row) => html`<${Name} row=${row} />` },
  { title: "Agents", width: "10rem", minor: true, cell: (row) => row.seats.map(nameOf).join(", ") },
  { title: "Last turn", class: "time", cell: (row) => html`<${Time} at=${row.last_at} ago />` },
  { title: "Turns", ...FIGURE, cell: (row) => number(row.turns) },
  {
    title: "Failed",
    ...FIGURE,
    cell: (row) => (row.failed ? html`<${Badge} tone="bad">${number(row.failed)}<//>` : "–"),
  },
  { title: "Tokens", ...FIGURE, cell: (row) => number(row.tokens || null) },
  { title: "Cost", ...FIGURE, width: "9rem", cell: (row) => costOf(row.spend) ?? "–" },
];

export default function Conversations({ query }) {
  roster.use();
  const found = useLivePages("/conversations", { ...pick(query, ["seat"]), ...usePeriod(query) });
  const table = (page) =>
    html`<${Table}
        label="Conversations"
        columns=${COLUMNS}
        rows=${page.rows}
        rowKey=${(row) => row.key}
        empty=${html`<${NoRows} plural="conversations" page=${page}>
          A chat, an item or a pull request appears here once an agent has worked on it.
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
