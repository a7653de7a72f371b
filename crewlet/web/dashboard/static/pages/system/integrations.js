// What each integration delivered in a period, and what became of the deliveries.

import { useGet } from "../../api.js";
import { Badge, Card, Empty, Filters, Loaded, Page, Table, Time } from "../../components.js";
import { number } from "../../format.js";
import { html } from "../../lib.js";
import { href } from "../../router.js";
import { PeriodFilter, usePeriod } from "../parts/period.js";

function columns(period) {
  const events = (row, type, text) => href("events", { ...period, source: row.integration, type, text });
  const name = (row) => html`<a href=${events(row, "inbound_delivery")}>${row.integration}</a>
    ${!row.configured && html` <${Badge}>removed<//>`}`;
  const why = (row) => row.reasons.map(({ reason, count }) => html`<div>
    <a href=${events(row, "notification_skipped", reason)}>${reason}</a> (${number(count)})
  </div>`);
  const count = (title, key) => ({ title, cell: (row) => number(row[key]), number: true });
  return [
    { title: "Integration", cell: name },
    { title: "Last delivery", cell: (row) => html`<${Time} at=${row.last_delivery} ago />` },
    count("Deliveries", "deliveries"),
    count("Woke an agent", "woke"),
    { title: "Woke none", cell: (row) => number(row.deliveries - row.woke), number: true },
    count("Merged", "merged"),
    count("Dropped", "dropped"),
    { title: "Why dropped", cell: why },
  ];
}

export default function Integrations({ query }) {
  const period = usePeriod(query);
  const answer = useGet("/integrations", period, { every: 15 });
  const none = html`<${Empty} icon="link" title="No integrations">
    Add <code>integrations</code> to the company file, so that outside events wake agents.
  <//>`;
  const about = "A merged message joined another's turn. A drop is a delivery or one recipient.";
  return html`<${Page} title="Integrations" about=${about} coverage=${answer.data?.coverage}>
    <${Filters}><${PeriodFilter} /><//>
    <${Loaded} of=${answer}>
      ${({ rows }) => rows.length
        ? html`<${Card}><${Table} label="Integrations" columns=${columns(period)} rows=${rows} /><//>`
        : none}
    <//>
  <//>`;
}
