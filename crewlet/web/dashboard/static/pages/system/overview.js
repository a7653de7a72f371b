// The overview: what holds seats, what waits for a person, counts, activity and every seat.

import { useGet } from "../../api.js";
import { Badge, Card, Empty, Failure, Filters, Page, Prose, SeatLink } from "../../components.js";
import { Loading, Remedies, SelectFilter, Table, TextFilter, Time } from "../../components.js";
import { Chart } from "../../components/chart.js";
import { SeatMap } from "../../components/seat-map.js";
import { counted, money, number } from "../../format.js";
import { groupBy, html, useCallback, useMemo, useState } from "../../lib.js";
import { connection, live } from "../../live.js";
import { href } from "../../router.js";
import { State, byUrgency, causeOf, labelOf, toneOf } from "../../states.js";
import { word } from "../../words.js";
import { headline } from "../inbox/requests.js";

const ASKING = ["approval", "question", "loop"];
const SEATS_NAMED = 4;
const APPROVALS_SHOWN = 4;
const EVENTS_SHOWN = 20;

const SERIES = [
  { label: "Events", colour: "info", fill: true },
  { label: "Turns ended", colour: "good", dash: [6, 3] },
  { label: "Failures", colour: "bad", dash: [2, 2] },
];

const SEAT_COLUMNS = [
  { title: "Seat", cell: (seat) => html`<${SeatLink} handle=${seat.handle} />` },
  { title: "State", cell: (seat) => html`<${State} state=${seat.state} />`, width: "8rem" },
  { title: "Unit", cell: (seat) => seat.unit, minor: true },
  { title: "Node", cell: (seat) => seat.node, minor: true },
  { title: "Mail", cell: (seat) => number(mailOf(seat)), number: true, width: "3.5rem" },
];

function mailOf(counts) {
  return counts.waiting == null ? null : counts.waiting + counts.in_flight;
}

/** Group the held seats by state: the most urgent cause first, and in each the oldest seat. */
function causesOf(seats) {
  const age = (seat) => (seat.since ? Date.parse(seat.since) : Number.MAX_SAFE_INTEGER);
  const held = seats.filter((seat) => seat.held).sort((a, b) => age(a) - age(b));
  return [...groupBy(held, (seat) => seat.state)].sort(([a], [b]) => byUrgency(a, b));
}

function Cause({ state, seats }) {
  const [oldest] = seats;
  const mail = seats.reduce((sum, seat) => sum + (mailOf(seat) ?? 0), 0);
  const more = seats.length - SEATS_NAMED;
  const whose = seats.length > 1 ? ` for ${oldest.handle}` : "";
  return html`<li class="cause ${toneOf(state)}">
    <div>
      <h3>${causeOf(state)}</h3>
      <div class="names">
        ${seats.slice(0, SEATS_NAMED).map((seat) => html`<${SeatLink} handle=${seat.handle} />`)}
        ${more > 0 &&
        html`<a href=${href("overview", { state })} onClick=${showSeats}>${number(more)} more</a>`}
      </div>
    </div>
    <div>
      <b>${counted(seats.length, "seat")}</b>, ${counted(mail, "message")}
      ${oldest.since && html`<div class="muted">began <${Time} at=${oldest.since} ago /></div>`}
    </div>
    <div>
      ${oldest.why && html`<div class="muted clamped"><${Prose} text=${oldest.why} /></div>`}
      ${oldest.advice && html`<div><${Prose} text=${oldest.advice} /></div>`}
      ${!oldest.why && html`<div class="muted clamped"><${Prose} text=${oldest.detail} /></div>`}
      ${oldest.fix && !oldest.advice &&
      html`<div>Way out${whose}: <code>${oldest.fix}</code></div>`}
      <${Remedies} of=${oldest.remedies} />
    </div>
  </li>`;
}

function showSeats() {
  document.querySelector(".seats").scrollIntoView();
}

function Holds({ seats }) {
  const causes = useMemo(() => causesOf(seats), [seats]);
  return html`<${Card} title="What holds seats" class="holds">
    ${causes.length
      ? html`<ul class="plain">
          ${causes.map(([state, held]) =>
            html`<${Cause} key=${state} state=${state} seats=${held} />`)}
        </ul>`
      : html`<p><${Badge} tone="good">all clear<//> No seat is held.</p>`}
  <//>`;
}

function Awaited({ row }) {
  const what = row.kind === "approval" ? html` ${headline(row)}` : `: ${row.text}`;
  return html`<li class="awaited">
    <div class="clamped"><${SeatLink} handle=${row.handle} />${what}</div>
    <div class="muted">
      asked ${row.people.join(" or ") || "an operator"} <${Time} at=${row.since} ago />
    </div>
  </li>`;
}

function Approvals() {
  const { data, error } = useGet("/todo", null, { every: 5 });
  const waiting = data?.rows.filter((row) => ASKING.includes(row.kind)) ?? [];
  if (!waiting.length && !error?.status) return null;
  const all = html`<a class="button" href="#/approvals">Review ${number(waiting.length)}</a>`;
  return html`<${Card} title="Waiting for a person" actions=${waiting.length > 0 && all}>
    <${Failure} error=${error} />
    <ul class="plain">
      ${waiting.slice(0, APPROVALS_SHOWN).map((row) =>
        html`<${Awaited} key=${row.handle + row.id} row=${row} />`)}
    </ul>
  <//>`;
}

function Tile({ value, label, link, tone = "", onClick }) {
  return html`<a class="tile ${tone}" href=${link} onClick=${onClick}>
    <b>${value}</b><span>${label}</span>
  </a>`;
}

function Tiles({ counts, spend, alarms }) {
  const states = Object.keys({ working: 0, idle: 0, ...counts.states }).sort(byUrgency).reverse();
  const tokens = spend && spend.input_tokens + spend.output_tokens;
  const priced = spend?.cost_usd > 0;
  return html`<div class="tiles" role="group" aria-label="Counts">
    ${states.map(
      (state) =>
        html`<${Tile} key=${state} value=${number(counts.states[state] ?? 0)}
          label=${labelOf(state)} tone=${toneOf(state)} link=${href("overview", { state })}
          onClick=${showSeats} />`,
    )}
    <${Tile} value=${number(mailOf(counts))} label="mail" link=${href("overview", { sort: "mail" })}
      onClick=${showSeats} />
    <${Tile} value=${number(counts.dead)} label="failed messages" link="#/dead-letters"
      tone=${counts.dead ? "bad" : ""} />
    <${Tile} value=${number(alarms.length)} label="alarms" link="#/alarms"
      tone=${alarms.length ? "bad" : ""} />
    <${Tile} value=${priced ? money(spend.cost_usd, spend.guessed_rounds > 0) : number(tokens)}
      label=${priced ? "last 24 h" : "tokens, 24 h"} link="#/spend" />
  </div>`;
}

function Activity({ series }) {
  // The newest second is still being counted, and would always look like a drop.
  const data = useMemo(() => {
    const whole = series.slice(0, -1);
    return ["at", "events", "turns", "failures"].map((key) => whole.map((point) => point[key]));
  }, [series.at(-1)?.at, series.at(-2)]);
  const [events, turns, failures] = data.slice(1).map((list) => list.reduce((a, b) => a + b, 0));
  const sums = [counted(events, "event"), counted(turns, "turn"), counted(failures, "failure")];
  const summary = `${sums.join(", ")} in 5 minutes`;
  return html`<${Card} title="Per second" actions=${html`<span class="muted">${summary}</span>`}>
    <${Chart} label=${summary} data=${data} series=${SERIES} height=${130} />
  <//>`;
}

function Seats({ seats, states, query }) {
  const { seat: text = "", state = "", sort = "" } = query;
  const matches = useCallback(
    (seat) =>
      (!state || seat.state === state) &&
      (!text ||
        `${seat.handle} ${seat.name} ${seat.unit} ${seat.node}`
          .toLowerCase()
          .includes(text.toLowerCase())),
    [text, state],
  );
  const rows = useMemo(() => {
    const found = seats.filter(matches);
    if (sort === "mail") found.sort((a, b) => mailOf(b) - mailOf(a));
    if (sort === "state") found.sort((a, b) => byUrgency(a.state, b.state));
    return found;
  }, [seats, matches, sort]);
  const part = rows.length < seats.length ? `${number(rows.length)} of ` : "";
  const options = Object.keys(states).sort(byUrgency).map((code) => [code, labelOf(code)]);
  const orders = [["state", "Most urgent"], ["mail", "Most mail"]];
  return html`<${Card} title=${part + counted(seats.length, "seat")} class="seats">
    <${Filters} label="Filters of the seats">
      <${TextFilter} name="seat" label="Seat, unit or node" />
      <${SelectFilter} name="state" label="State" options=${options} />
      <${SelectFilter} name="sort" label="Order" any="As in the file" options=${orders} />
    <//>
    <div class="map-and-table ${seats.length > 200 ? "many" : ""}">
      <${SeatMap} seats=${seats} matches=${matches} />
      <${Table} label="Seats" columns=${SEAT_COLUMNS} rows=${rows} windowed
        rowKey=${(seat) => seat.handle} empty="No seat matches." />
    </div>
  <//>`;
}

function Event({ event }) {
  return html`<li>
    <div class="event-head">
      <${SeatLink} handle=${event.seat} />
      <a class="kind" href=${href("events", event.id)}>${word("event", event.type)}</a>
      ${event.failed && html`<${Badge} tone="bad">failed<//>`}
      <${Time} at=${event.at} />
    </div>
    <div class="clamped">${event.summary}</div>
  </li>`;
}

/** The list also stands still while it has the focus, so that a link can be reached by keyboard. */
function LiveList({ state }) {
  const [held, setHeld] = useState(null);
  const [focused, setFocused] = useState(null);
  const shown = held ?? focused ?? state;
  const button = html`<button type="button" onClick=${() => setHeld(held ? null : state)}>
    ${held ? "Follow" : "Hold"}
  </button>`;
  const left = (event) => event.currentTarget.contains(event.relatedTarget) || setFocused(null);
  const note =
    held || focused
      ? `Held: ${counted(state.received - shown.received, "newer event")}.`
      : state.leftOut > 0 && `${number(state.leftOut)} more than fit here.`;
  return html`<${Card} title="Live" actions=${button} class="live-list">
    <p class="muted">${note} <a href="#/events">Search all events</a></p>
    ${shown.events.length
      ? html`<ol class="plain" onfocusin=${() => setFocused(shown)} onfocusout=${left}>
          ${shown.events
            .slice(0, EVENTS_SHOWN)
            .map((event) => html`<${Event} key=${event.id} event=${event} />`)}
        </ol>`
      : html`<${Empty} title="No events yet">They appear here as they happen.<//>`}
  <//>`;
}

export default function Overview({ query }) {
  const state = live.use();
  const seats = useMemo(() => [...(state?.seats.values() ?? [])], [state?.seats]);
  const blocked = connection.use() === "blocked";
  if (!state) {
    const why = html`<${Empty} icon="network" title="This page needs the WebSocket" />`;
    return html`<${Page} title="Overview">${blocked ? why : html`<${Loading} />`}<//>`;
  }
  return html`<${Page} title="Overview" coverage=${state.coverage}>
    <div class="overview">
      <div class="stack">
        <${Holds} seats=${seats} />
        <${Approvals} />
        <${Tiles} counts=${state.counts} spend=${state.spend} alarms=${state.alarms} />
        <${Activity} series=${state.series} />
        <${Seats} seats=${seats} states=${state.counts.states} query=${query} />
      </div>
      <${LiveList} state=${state} />
    </div>
  <//>`;
}
