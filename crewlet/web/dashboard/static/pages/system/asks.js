// Questions from seat to seat, their answers, and why an open one has no answer yet.

import { useGet } from "../../api.js";
import { Badge, Card, Empty, Facts, Failure, Filters, Loaded, Page, Prose } from "../../components.js";
import { AgentFilter, SeatLink, SelectFilter, Table, Time } from "../../components.js";
import { counted } from "../../format.js";
import { groupBy, html } from "../../lib.js";
import { live } from "../../live.js";
import { href } from "../../router.js";
import { ConversationLink, IdLink, Said, textOf } from "../parts/bits.js";
import { coverageOf } from "../parts/paging.js";

const EVERY_S = 10;
const SENT = "a2a_message_sent";
const STATES = [
  ["open", "Open"],
  ["answered", "Answered"],
  ["failed", "Given up"],
];

const stateOf = (ask) => (ask.state === "open" ? "open" : ask.reason ? "failed" : "answered");

function State({ ask }) {
  const state = stateOf(ask);
  const tone = { open: "info", answered: "good", failed: "bad" }[state];
  return html`<${Badge} tone=${tone}>${state === "failed" ? "given up" : state}<//>`;
}

/** What the asked seat does instead of answering. */
function Why({ ask }) {
  const seat = live.use()?.seats.get(ask.target);
  if (!seat) return html`<span class="muted">The state of ${ask.target} is not known.</span>`;
  const mail = seat.waiting > 0 && `${counted(seat.waiting, "message")} waiting`;
  const text = [`${ask.target}: ${seat.state}`, seat.detail, mail, seat.fix].filter(Boolean);
  return html`<span title=${text.join("; ")}><${Prose} text=${text.join("; ")} /></span>`;
}

/** A channel forgets its texts once they are delivered, so they come from the record. */
function textsOf(ask, messages = []) {
  const by = (sender) => textOf(messages.find(({ event }) => event.sender === sender)?.event.text);
  return { question: by(ask.asker), answer: ask.reason || by(ask.target) };
}

function byChannel(page) {
  const rows = (page?.rows ?? []).filter(({ event }) => event);
  return groupBy(rows, ({ event }) => event.channel_id);
}

function Exchange({ ask, record }) {
  const messages = byChannel(record.data).get(ask.channel) ?? [];
  const { question, answer } = textsOf(ask, messages);
  const trace = messages[0]?.row.trace_id;
  const facts = [
    ["State", html`<${State} ask=${ask} />`],
    ["Asker", html`<${SeatLink} handle=${ask.asker} />`],
    ["Asked", html`<${SeatLink} handle=${ask.target} />`],
    ["Opened", html`<${Time} at=${ask.opened_at} />`],
    ask.closed_at && ["Closed", html`<${Time} at=${ask.closed_at} />`],
    ask.asked_in && ["Conversation", html`<${ConversationLink} id=${ask.asked_in} />`],
    ask.turn_id && ["Asking turn", html`<${IdLink} to="turns" id=${ask.turn_id} short />`],
    trace && ["Trace", html`<${IdLink} to="traces" id=${trace} short />`],
  ];
  const missing = "The text is not in the part of the record that was read.";
  const open = ask.state === "open";
  return html`<${Card}><${Facts} items=${facts} /><//>
    <${Failure} error=${record.error} retry=${record.reload} />
    ${record.loading
      ? html`<p class="loading">Loading…</p>`
      : html`<${Card} title="Question">
            <div class="message"><${Said} text=${ask.brief || question || missing} /></div>
          <//>
          <${Card} title=${open ? "Why there is no answer yet" : "Answer"}>
            <div class="message">
              ${open ? html`<${Why} ask=${ask} />` : html`<${Said} text=${answer || missing} />`}
            </div>
          <//>`}`;
}

function OneAsk({ channel }) {
  const shown = useGet(`/asks/${encodeURIComponent(channel)}`, null, { every: EVERY_S });
  const ask = shown.data?.rows[0];
  const read = (query) => useGet(ask && query ? "/events/details" : null, { type: SENT, ...query });
  const asked = read({ turn: ask?.turn_id });
  const closedAt = ask?.closed_at && new Date(ask.closed_at).getTime();
  const until = closedAt && new Date(closedAt + 1).toISOString();
  const answered = read(until && { seat: ask.target, since: ask.opened_at, until });
  const rows = [asked, answered].flatMap(({ data }) => data?.rows ?? []);
  const record = { ...(asked.loading || asked.error ? asked : answered), data: { rows } };
  return html`<${Page}
    title=${ask ? `${ask.asker} asks ${ask.target}` : "Ask"}
    about=${html`<span class="mono">${channel}</span> · <a href=${href("asks")}>All asks</a>`}
    coverage=${coverageOf(asked.data, answered.data)}
  >
    <${Loaded} of=${shown}>${() => html`<${Exchange} ask=${ask} record=${record} />`}<//>
  <//>`;
}

function columnsOf(messages) {
  const texts = (ask) => textsOf(ask, messages.get(ask.channel));
  const ago = (ask) => new Date(Date.now() - ask.quiet_s * 1000).toISOString();
  const link = (ask) => href("asks", { channel: ask.channel });
  const question = (ask) => html`<a href=${link(ask)}>${texts(ask).question || ask.channel}</a>`;
  const seats = (ask) =>
    html`<${SeatLink} handle=${ask.asker} /> asks <${SeatLink} handle=${ask.target} />`;
  return [
    { title: "Seats", width: "14rem", minor: true, cell: seats },
    { title: "Question", cell: question },
    { title: "State", class: "state", cell: (ask) => html`<${State} ask=${ask} />` },
    {
      title: "Since",
      class: "time",
      minor: true,
      cell: (ask) => html`<${Time} at=${ago(ask)} ago />`,
    },
    {
      title: "Answer, or why there is none yet",
      minor: true,
      cell: (ask) => (ask.state === "open" ? html`<${Why} ask=${ask} />` : texts(ask).answer),
    },
  ];
}

function Listing({ query }) {
  const asks = useGet("/asks", { all: true }, { every: EVERY_S });
  const record = useGet("/events/details", { type: SENT, limit: 500 }, { every: EVERY_S });
  const wanted = (ask) =>
    (!query.seat || [ask.asker, ask.target].includes(query.seat)) &&
    (!query.state || stateOf(ask) === query.state);
  function table({ rows }) {
    const shown = rows.filter(wanted);
    const open = shown.filter((ask) => ask.state === "open");
    const closed = shown.filter((ask) => ask.state !== "open").reverse();
    return html`<${Table}
      label="Asks"
      columns=${columnsOf(byChannel(record.data))}
      rows=${[...open, ...closed]}
      rowKey=${(ask) => ask.channel}
      empty=${html`<${Empty} title=${rows.length ? "No asks match" : "No asks"}>
        A question from one seat to another stays here until seven days after its answer.
      <//>`}
      windowed
    />`;
  }
  return html`<${Page}
    title="Asks"
    about="Questions from seat to seat, the open ones first."
    coverage=${record.data?.coverage}
  >
    <${Filters}>
      <${AgentFilter} />
      <${SelectFilter} name="state" label="State" options=${STATES} />
    <//>
    <${Failure} error=${record.error} retry=${record.reload} />
    <${Card}>
      ${record.loading
        ? html`<p class="loading">Loading…</p>`
        : html`<${Loaded} of=${asks}>${table}<//>`}
    <//>
  <//>`;
}

export default function Asks({ query }) {
  if (query.channel) return html`<${OneAsk} key=${query.channel} channel=${query.channel} />`;
  return html`<${Listing} query=${query} />`;
}
