// The turns of the fleet, the latest first.

import { AgentFilter, Card, CheckFilter, Filters, Loaded, Page, TextFilter } from "../../components.js";
import { html } from "../../lib.js";
import { NoRows, pick } from "../parts/bits.js";
import { More, useLivePages } from "../parts/paging.js";
import { PeriodFilter, Refresh, usePeriod } from "../parts/period.js";
import { TurnsTable } from "./turns-table.js";

export default function Turns({ query }) {
  const filter = { ...pick(query, ["seat", "conversation", "failed"]), ...usePeriod(query) };
  const turns = useLivePages("/turns", filter);
  const empty = (page) =>
    html`<${NoRows} plural="turns" page=${page}>
      <a href="#/chat">Chat with an agent</a>
    <//>`;
  const coverage = turns.data?.coverage;
  return html`<${Page} title="Turns" actions=${html`<${Refresh} />`} coverage=${coverage}>
    <${Filters}>
      <${AgentFilter} />
      <${TextFilter} name="conversation" label="Conversation" />
      <${PeriodFilter} />
      <${CheckFilter} name="failed" label="Failed only" />
    <//>
    <${Card}>
      <${Loaded} of=${turns}>
        ${(page) =>
          html`<${TurnsTable} rows=${page.rows} empty=${empty(page)} />
            <${More} of=${turns} noun="turn" />`}
      <//>
    <//>
  <//>`;
}
