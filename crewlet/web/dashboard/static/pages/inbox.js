// The first page: what waits for the person at this browser.

import { session, useGet, useOperator } from "../api.js";
import { ActButton, Empty, Failure, Loaded, Page, Prose, SeatLink, Time } from "../components.js";
import { Rows, Section, notify } from "../components.js";
import { domains, useWrite } from "../domains.js";
import { inbox, isMine } from "../inbox.js";
import { html, useState } from "../lib.js";
import { href } from "../router.js";
import { causeOf } from "../states.js";
import { subjectHref } from "./parts/bits.js";
import { Request } from "./parts/requests.js";
import { useSeats } from "./parts/status.js";

const EVERY_S = 10;
const SHOWN = 10;

function Group({ title, icon, rows, view, all }) {
  const [shown, setShown] = useState(SHOWN);
  if (!rows.length) return null;
  const more = all
    ? html`<a class="small" href=${all}>Show all</a>`
    : html`<button type="button" class="link" onClick=${() => setShown(shown + SHOWN)}>
        Show more
      </button>`;
  return html`<${Section} title=${title} icon=${icon} count=${rows.length}
    actions=${rows.length > shown && more}>
    <${Rows}>${rows.slice(0, shown).map(view)}<//>
  <//>`;
}

function placeOf({ conversation: key, handle }) {
  if (!key) return null;
  const [kind, name] = [key.split(":")[0], key.slice(key.indexOf(":") + 1)];
  if (kind === "chat") return html`<a href=${href("chat", { seat: handle, name })}>in a chat</a>`;
  const link = subjectHref(key) || href("conversations", key);
  return html`<a href=${link}>${kind === "tracker" ? name : key}</a>`;
}

function request(row) {
  return html`<li key="${row.handle} ${row.id}">
    <${Request} row=${row} place=${placeOf(row)} />
  </li>`;
}

function held({ handle, state, detail }) {
  const again = ["provider", "setup", "budget"].includes(state);
  return html`<li key=${handle} class="row">
    <span class="grow">
      <b><${SeatLink} handle=${handle} /></b> ${causeOf(state)}
      ${again && html`<span class="muted clamped"><${Prose} text=${detail} /></span>`}
    </span>
    ${/budget/.test(`${state} ${detail}`) &&
    html`<a class="button" href=${href("seats", handle, { edit: "budget" })}>Raise budget</a>`}
    ${again &&
    html`<${ActButton} verb="seat.release" args=${{ handle, reason: state }} label="Try now" />`}
    ${state === "paused" &&
    html`<${ActButton} verb="seat.resume" args=${{ handle }} label="Resume" />`}
  </li>`;
}

function ItemRow({ item }) {
  const write = useWrite("tracker");
  const path = `/work/${encodeURIComponent(item.key)}`;
  const accept = () =>
    write("PATCH", path, { state: "done" }, item.version).then(
      () => notify(`${item.key} is done`),
      (error) => notify(error.message, "bad"),
    );
  return html`<li class="row">
    <a class="grow" href=${href("work", item.key)}>
      <span class="key muted">${item.key}</span> <bdi>${item.title}</bdi>
    </a>
    <span class="muted">${item.changed_by} · <${Time} at=${item.changed_at} ago /></span>
    ${useOperator() && item.state === "review" &&
    html`<button type="button" aria-label="Accept ${item.key}" onClick=${accept}>Accept</button>`}
  </li>`;
}

function useItems(filter) {
  const path = filter && domains.get().tracker ? "/work" : null;
  return useGet(path, { ...filter, read_level: "stale" }, { every: EVERY_S });
}

export default function Inbox({ query }) {
  const { person } = session.use();
  const result = inbox.use();
  domains.use();
  const review = useItems({ state: "review" });
  const assigned = useItems(person && { assignee: person });
  const seats = [...useSeats().values()].filter((seat) => seat.held && seat.state !== "run");
  const item = (one) => html`<${ItemRow} key=${one.key} item=${one} />`;
  function sections({ rows: all, asked, added }) {
    const rows = all.toSorted((a, b) => Number(b.id === query.id) - Number(a.id === query.id));
    const requests = rows.filter((row) => row.kind !== "failed");
    const others = requests.filter((row) => !isMine(row));
    const own = (assigned.data?.items ?? []).filter((one) => ["todo", "doing"].includes(one.state));
    const section = (title, some, view, link) => ({ title, rows: some, view, all: link });
    const found = [
      section("Waiting for you", requests.filter(isMine), request, href("approvals")),
      section("Questions to you", asked, item, href("work", { asked_of: person })),
      section("Failed", rows.filter((row) => row.kind === "failed"), request, href("dead-letters")),
      section("Agents that cannot work", seats, held, href("overview")),
      ...added.map(({ Row, ...one }) => ({
        ...one,
        view: (row) => html`<${Row} key=${row.id} row=${row} />`,
      })),
      section("In review", review.data?.items ?? [], item, href("work")),
      section("Assigned to you", own, item, href("work", { assignee: person })),
      section("Waiting for others", others, request, href("approvals")),
    ];
    if (found.some((one) => one.rows.length) || review.loading || assigned.loading) {
      return found.map((one) => html`<${Group} key=${one.title} ...${one} />`);
    }
    return html`<${Empty} icon="inbox" title="Nothing waits for you">
      Approvals, questions and failures appear here. <a href=${href("chat")}>Chat with an agent</a>
    <//>`;
  }
  const unbound = "For your own items, log in with `crewlet dashboard --person HANDLE`.";
  return html`<div class="column-page">
    <${Page} title="Inbox" about=${!person && html`<${Prose} text=${unbound} />`}>
      <${Failure} error=${review.error ?? assigned.error} />
      <${Loaded} of=${result}>${sections}<//>
    <//>
  </div>`;
}
