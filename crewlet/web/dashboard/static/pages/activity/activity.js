// What the agents did: one line for each turn, the latest first.

import { AgentFilter, CheckFilter, Empty, Filters, Loaded, Page } from "../../components.js";
import { html } from "../../lib.js";
import { NoRows, pick } from "../parts/bits.js";
import { More, useLivePages } from "../parts/paging.js";
import { TurnLines } from "./turn-lines.js";

export default function Activity({ query }) {
  const turns = useLivePages("/turns", pick(query, ["seat", "failed"]));
  function list(page) {
    if (page.rows.length) return html`<${TurnLines} turns=${page.rows} />`;
    if (page.cursor || !page.coverage.complete || Object.keys(query).length) {
      return html`<${NoRows} plural="turns" page=${page} />`;
    }
    const chat = html`<a class="button primary" href="#/chat">Chat with an agent</a>`;
    return html`<${Empty} icon="activity" title="No agent has worked yet" actions=${chat}>
      Each turn of an agent becomes one line here.
    <//>`;
  }
  const coverage = turns.data?.coverage;
  return html`<div class="column-page wide">
    <${Page} title="Activity" coverage=${coverage?.complete ? null : coverage}>
      <${Filters}>
        <${AgentFilter} />
        <${CheckFilter} name="failed" label="Failed only" />
      <//>
      <${Loaded} of=${turns}>
        ${(page) => [list(page), html`<${More} of=${turns} noun="turn" />`]}
      <//>
    <//>
  </div>`;
}
