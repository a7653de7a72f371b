// What the agents did: one line for each turn, the latest first.

import { AgentFilter, CheckFilter, Empty, Filters, Loaded, Page } from "../../components.js";
import { html, useEffect } from "../../lib.js";
import { useNews } from "../../live.js";
import { NoRows, pick } from "../parts/bits.js";
import { More, usePages } from "../parts/paging.js";
import { TurnLines } from "./turn-lines.js";

const NEWS_MS = 2000;

export default function Activity({ query }) {
  const turns = usePages("/turns", pick(query, ["seat", "failed"]));
  const news = useNews("", NEWS_MS);
  // A new first page would discard the older ones, so the list stands still once it has those.
  useEffect(() => void (news && !turns.paged && turns.reload()), [news]);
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
