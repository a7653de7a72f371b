// One conversation: what people wrote, and what the seats asked and answered, in order.

import { get, useGet } from "../../api.js";
import { Badge, Card, Empty, Facts, Failure, Loaded, Page, SeatLink, Time } from "../../components.js";
import { duration, number } from "../../format.js";
import { html, useEffect, useState } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { href } from "../../router.js";
import { useTitle } from "../../titles.js";
import { callText, capital, word } from "../../words.js";
import { NoRows, Said, SourceLink, costOf, subjectFact, textOf } from "../parts/bits.js";
import { coverageOf } from "../parts/paging.js";
import { conversationName, placeOf } from "../parts/subject.js";
import { Erase } from "./erase.js";
import { Outcome } from "./turns-table.js";

const PAGE = 100;
const REFRESH = { every: 10 };
const SEATS_SEARCHED = 8;
const ANSWER_WITHIN_MS = 3_600_000; // a channel is closed after an idle hour
const HIDDEN = new Set([
  ...["turn_completed", "agent_turn_stopped", "sandbox_run_started", "notifications_coalesced"],
  ...["agent_phase_started", "agent_phase_completed", "prompt.size"], // the turn's page has them
]);

function notification({ row, event }) {
  const { sender, event_type: type, body } = event.notification ?? {};
  const head = html`<b>${nameOf(textOf(sender)) || row.source}</b> to <${SeatLink} handle=${row.seat} /> ·${" "}
    <a href=${href("events", row.id)}>${word("event", textOf(type) || row.type)}</a>`;
  return { side: "outside", head, text: body ?? textOf(event.notification?.subject) };
}

function sent({ row, event }) {
  const head = html`<b>${nameOf(textOf(event.sender) || "operator")}</b> to <${SeatLink} handle=${row.seat} />`;
  return { side: "outside", head, text: event.text };
}

function seatSays(row, words, text) {
  const head = html`<b><${SeatLink} handle=${row.seat} /></b> ${words}
    ${row.turn_id && html` · <a href=${href("turns", row.turn_id)}>Open the turn</a>`}`;
  return { side: "seat", head, text };
}

function ended({ row, event }) {
  const figures = [`after ${duration(Number(event.duration_s))} of work`, costOf(event.spend)];
  const words = html`<${Outcome} outcome=${textOf(event.outcome)} failed=${row.failed} />${" "}
    ${figures.filter(Boolean).join(" · ")}`;
  const texts = [event.work, event.answer || event.reason].filter(Boolean);
  return seatSays(row, words, texts.map(textOf).join("\n\n"));
}

function other({ row, event }) {
  const head = html`<a href=${href("events", row.id)}>${capital(word("event", row.type))}</a>${" "}
    ${row.failed && html`<${Badge} tone="bad">failed<//>`}`;
  return { side: "", head, text: event.text || event.reason };
}

const ENTRIES = new Map([
  ["external_notification", notification],
  ["task_assigned", sent],
  ["agent_turn_completed", ended],
  ["agent_turn_started", ({ row }) => seatSays(row, "has started, and no end is recorded")],
  ["a2a_message_sent", ({ row, event }) => seatSays(row, `to ${nameOf(textOf(event.recipient))}`, event.text)],
  ["sandbox_clarification_requested", ({ row, event }) => seatSays(row, "asks a person", callText(textOf(event.question)))],
]);

function Entry({ row, event }) {
  const { side, head, text } = (ENTRIES.get(row.type) ?? other)({ row, event: event ?? {} });
  return html`<li class=${side}>
    <${Time} at=${row.at} />
    <div class="message">
      <p class="muted">${head}</p>
      ${text && html`<${Said} text=${text} />`}
      <p class="source"><${SourceLink} event=${event} /></p>
    </div>
  </li>`;
}

async function sentBy(seats, period) {
  const found = [];
  for (const seat of [...new Set(seats)].filter(Boolean).slice(0, SEATS_SEARCHED)) {
    const query = { seat, type: "a2a_message_sent", ...period, limit: 500 };
    found.push(...(await get("/events/details", query)).rows.filter(({ event }) => event));
  }
  return found;
}

/** Read the questions of the page's turns, and their answers. Those name no conversation. */
async function asksOf(page) {
  const rows = page.rows.map(({ row }) => row).filter((row) => row.turn_id);
  if (rows.length < 2) return [];
  const turns = new Set(rows.map((row) => row.turn_id));
  const since = rows.at(-1).at;
  const sent = await sentBy(rows.map((row) => row.seat), { since, until: rows[0].at });
  const questions = sent.filter(({ row }) => turns.has(row.turn_id));
  const asked = new Map(questions.map(({ event }) => [event.channel_id, event.recipient]));
  const until = new Date(new Date(rows[0].at).getTime() + ANSWER_WITHIN_MS).toISOString();
  const replies = await sentBy([...asked.values()].map(textOf), { since, until });
  const isAnswer = ({ event }) => asked.get(event.channel_id) === event.sender;
  const all = [...questions, ...replies.filter(isAnswer)];
  return [...new Map(all.map((one) => [one.row.id, one])).values()];
}

function useAsks(page) {
  /** @type {State<{ rows?: Json[], error?: Error }>} */
  const [state, setState] = useState({});
  useEffect(() => {
    let current = true;
    asksOf(page)
      .then((rows) => ({ rows }), (error) => ({ error }))
      .then((result) => current && setState(result));
    return () => (current = false);
  }, [page.rows[0]?.row.id, page.rows[0]?.event?.erased]);
  return state;
}

function Timeline({ id, page, cursor }) {
  const asks = useAsks(page);
  const ends = page.rows.filter(({ row }) => row.type === "agent_turn_completed");
  const closed = new Set(ends.map(({ row }) => row.parent_span_id));
  const hidden = ({ row }) =>
    HIDDEN.has(row.type) || (row.type === "agent_turn_started" && closed.has(row.span_id));
  const isAnswer = ({ row, event }) =>
    ends.some((end) => end.row.turn_id === row.turn_id && end.event?.answer === event.text);
  const entries = [...page.rows.toReversed(), ...(asks.rows ?? []).filter((one) => !isAnswer(one))]
    .filter((one) => !hidden(one) && !one.event?.erased)
    .sort((a, b) => Date.parse(a.row.at) - Date.parse(b.row.at));
  const isErased = page.rows.some(({ event }) => event?.erased);
  if (isErased && !entries.length) return html`<${Empty} icon="trash" title="This conversation was erased" />`;
  return html`${isErased && html`<p class="muted">Earlier messages were erased.</p>`}
    ${page.cursor && !isErased &&
    html`<a href=${href("conversations", id, { cursor: page.cursor })}>Earlier messages</a>`}
    <${Failure} error=${asks.error} />
    ${entries.length
      ? html`<ol class="timeline" aria-label="Messages">
          ${entries.map((one) => html`<${Entry} key=${one.row.id} ...${one} />`)}
        </ol>`
      : html`<${NoRows} plural="messages" page=${page}>Messages are kept for 30 days by default.<//>`}
    ${cursor && html`<a href=${href("conversations", id)}>Latest messages</a>`}`;
}

const useEvents = (id, cursor) =>
  useGet("/events/details", { conversation: id, limit: PAGE, cursor }, REFRESH);

/** The latest messages, for another page. */
export function Messages({ id }) {
  return html`<${Loaded} of=${useEvents(id, null)}>
    ${(page) => html`<${Timeline} id=${id} page=${page} />`}
  <//>`;
}

function Totals({ row }) {
  const turns = (query) => href("turns", { conversation: row.key, ...query });
  const seat = (handle, index) => html`${index > 0 && ", "}<${SeatLink} handle=${handle} />`;
  const facts = [
    ["Agents", row.seats.map(seat)],
    ["Turns", html`<a href=${turns()}>${number(row.turns)}</a>`],
    row.failed > 0 && ["Failed", html`<a href=${turns({ failed: true })}>${row.failed}</a>`],
    row.tokens > 0 && ["Tokens", number(row.tokens)],
    ["Cost", costOf(row.spend)],
    ["First turn", html`<${Time} at=${row.first_at} />`],
    ["Last turn", html`<${Time} at=${row.last_at} />`],
    subjectFact(row.work_item, row.key),
  ];
  return html`<${Card}><${Facts} items=${facts} /><//>`;
}

export default function Conversation({ params: { id }, query: { cursor } }) {
  const totals = useGet("/conversations", { conversation: id, limit: 1 }, REFRESH);
  const events = useEvents(id, cursor);
  const subjects = (events.data?.rows ?? []).map(({ event }) => event?.notification?.subject);
  const asked = (events.data?.rows ?? []).filter(({ row }) => row.type === "task_assigned");
  const seats = [...new Set([...(totals.data?.rows[0]?.seats ?? []), ...asked.map(({ row }) => row.seat)])];
  const all = html`<a href=${href("events", { conversation: id })}>Technical details</a>`;
  const { item } = placeOf(id);
  const title = useTitle(item);
  return html`<${Page}
    title=${item ? `${item} ${title ?? ""}` : conversationName(totals.data?.rows[0] ?? { key: id })}
    about=${!item && textOf(subjects.find(Boolean))}
    actions=${html`<${Erase} conversation=${id} seats=${seats} />`}
    coverage=${coverageOf(totals.data, events.data)}
  >
    ${!events.error && html`<${Failure} error=${totals.error} retry=${totals.reload} />`}
    ${totals.data?.rows[0] && html`<${Totals} row=${totals.data.rows[0]} />`}
    <${Card} title="Messages" actions=${all}>
      <${Loaded} of=${events}>
        ${(page) => html`<${Timeline} key=${cursor} id=${id} page=${page} cursor=${cursor} />`}
      <//>
    <//>
  <//>`;
}
