// What the agents did: one line for each turn, the latest first.

import { Avatar, Badge, CheckFilter, Empty, Filters, Loaded, Name } from "../components.js";
import { Page, Prose, Rows, Section, SelectFilter, Time } from "../components.js";
import { duration } from "../format.js";
import { groupBy, html, useEffect } from "../lib.js";
import { useNews } from "../live.js";
import { nameOf, roster } from "../roster.js";
import { href } from "../router.js";
import { capital, word } from "../words.js";
import { NoRows, costOf, pick } from "./parts/bits.js";
import { More, usePages } from "./parts/paging.js";
import { Subject } from "./parts/subject.js";
import { toneOfTurn, withoutRetries } from "./parts/turns-table.js";

const NEWS_MS = 2000;
const DAY = new Intl.DateTimeFormat("en-GB", { weekday: "long", day: "numeric", month: "long" });

function dayOf({ started_at: at }) {
  const [day, other] = [new Date(at), new Date()];
  if (day.toDateString() === other.toDateString()) return "Today";
  other.setDate(other.getDate() - 1);
  return day.toDateString() === other.toDateString() ? "Yesterday" : DAY.format(day);
}

function wokenText({ woken_by: by, woken_as: as }) {
  if (by === "scheduler") return "A scheduled task";
  return `${capital(word("event", as) || "message")}${by ? ` from ${nameOf(by)}` : ""}`;
}

function Line({ turn }) {
  const took = turn.outcome === "ack" && duration(turn.duration_s);
  const facts = [turn.attempts > 1 && `${turn.attempts} tries`, took, costOf(turn.spend)];
  const troubled = turn.reason && !["ack", "suspend"].includes(turn.outcome);
  return html`<li class="row turn-line">
    <span class="person"><${Avatar} name=${turn.seat} size="sm" />
      <b class="cut"><${Name} handle=${turn.seat} /></b>
    </span>
    <div class="grow">
      <div class="cut">
        <${Subject} conversation=${turn.conversation} seat=${turn.seat}
          otherwise=${wokenText(turn)} />
      </div>
      ${troubled && html`<div class="cut muted small"><${Prose} text=${turn.reason} /></div>`}
    </div>
    <span class="muted">${facts.filter(Boolean).join(" · ")}</span>
    <a class="outcome" href=${href("turns", turn.id)} title="Open the turn">
      <${Badge} tone=${toneOfTurn(turn)}>${capital(word("outcome", turn.outcome))}<//>
    </a>
    <${Time} at=${turn.started_at} short="clock" />
  </li>`;
}

export default function Activity({ query }) {
  const turns = usePages("/turns", pick(query, ["seat", "failed"]));
  const news = useNews("", NEWS_MS);
  // A new first page would discard the older ones, so the list stands still once it has those.
  useEffect(() => void (news && !turns.paged && turns.reload()), [news]);
  const agents = [...roster.use().values()].filter((seat) => seat.kind === "agent");
  const day = ([title, rows]) => html`<${Section} key=${title} title=${title}>
    <${Rows}>${rows.map((turn) => html`<${Line} key=${turn.id} turn=${turn} />`)}<//>
  <//>`;
  function list(page) {
    if (page.rows.length) return [...groupBy(withoutRetries(page.rows), dayOf)].map(day);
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
        <${SelectFilter} name="seat" label="Agent"
          options=${agents.map((one) => [one.handle, one.name])} />
        <${CheckFilter} name="failed" label="Failed only" />
      <//>
      <${Loaded} of=${turns}>
        ${(page) => [list(page), html`<${More} of=${turns} noun="turn" />`]}
      <//>
    <//>
  </div>`;
}
