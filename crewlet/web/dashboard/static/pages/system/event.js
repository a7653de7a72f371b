// One event: its fields, the links to what it belongs to, and its payload.

import { useGet } from "../../api.js";
import { Badge, Card, Facts, Json, Loaded, Page, SeatLink, Time } from "../../components.js";
import { html } from "../../lib.js";
import { ConversationLink, IdLink, NotHere, Said, SourceLink } from "../parts/bits.js";

function Details({ row, event }) {
  const facts = [
    ["Time", html`<${Time} at=${row.at} />`],
    row.failed && ["Result", html`<${Badge} tone="bad">failed<//>`],
    ["Category", row.category],
    row.seat && ["Seat", html`<${SeatLink} handle=${row.seat} />`],
    ["Source", row.source],
    ["Actor", row.actor],
    ["Node", row.node],
    row.conversation && ["Conversation", html`<${ConversationLink} id=${row.conversation} />`],
    row.turn_id && ["Turn", html`<${IdLink} to="turns" id=${row.turn_id} short />`],
    row.trace_id && ["Trace", html`<${IdLink} to="traces" id=${row.trace_id} short />`],
  ];
  return html`<${Card}>
      ${row.summary && html`<${Said} text=${row.summary} />`}
      <${Facts} items=${facts} />
      <p class="source"><${SourceLink} event=${event} /></p>
    <//>
    <${Card} title="Payload"><${Json} value=${event ?? "The payload is too large to send."} /><//>`;
}

export function OneEvent({ id }) {
  const answer = useGet(`/events/${encodeURIComponent(id)}`);
  return html`<${Page}
    title=${answer.data?.row?.type ?? "Event"}
    about=${html`Event <span class="mono">${id}</span>`}
    coverage=${answer.data?.coverage}
  >
    <${Loaded} of=${answer}>
      ${({ row, event }) =>
        row ? html`<${Details} row=${row} event=${event} />` : html`<${NotHere} noun="event" />`}
    <//>
  <//>`;
}
