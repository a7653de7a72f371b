// The first page: what waits for the person at this browser. Each row is settled in its place.

import { get, session, useOperator } from "../api.js";
import { Avatar, Empty, Failure, Icon, Loaded, Name, Page, Prose } from "../components.js";
import { Rows, Section, Time, notify } from "../components.js";
import { inbox, isMine } from "../inbox.js";
import { html, useState } from "../lib.js";
import { canNotify, notifying, toggleNotifications } from "../notifications.js";
import { href } from "../router.js";
import { Hold, causeOf } from "../states.js";
import { Answer } from "./parts/answer.js";
import { useBranches } from "./parts/item-work.js";
import { Request } from "./parts/requests.js";
import { ReviewButtons } from "./parts/review.js";
import { useSeats } from "./parts/status.js";
import { StateMark, itemPath } from "./parts/work.js";

const SHOWN = 10;
const MARKS = { unchanged: "no change", failed: "check failed" };

const failed = (error) => notify(error.message, "bad");

function Group({ title, icon, rows, Row, keyOf = (row) => row.id }) {
  const [shown, setShown] = useState(SHOWN);
  const more = html`<button type="button" class="link" aria-label="Show more: ${title}"
    onClick=${() => setShown(shown + 3 * SHOWN)}>Show more</button>`;
  return html`<${Section} title=${title} icon=${icon} count=${rows.length}
    actions=${rows.length > shown && more}>
    <${Rows}>${rows.slice(0, shown).map((row) => html`<${Row} key=${keyOf(row)} row=${row} />`)}<//>
  <//>`;
}

function RequestRow({ row }) {
  return html`<li class="row tall">
    <${Avatar} name=${row.handle} /><${Request} row=${row} withSubject />
  </li>`;
}

function HeldRow({ row: seat }) {
  const { handle, state } = seat;
  return html`<li class="row tall">
    <${Avatar} name=${handle} />
    <div class="request">
      <p class="entry-head">
        <span>
          <a class="subject" href=${href("seats", handle)}><b><${Name} handle=${handle} /></b></a>
          ${" "}<span class="muted">· ${causeOf(state)}</span>
        </span>
      </p>
      <${Hold} seat=${seat} />
    </div>
  </li>`;
}

function ItemRow({ row: item, children = null }) {
  return html`<li class="row">
    <${StateMark} state=${item.state} />
    <a class="grow subject" href=${href("work", item.key)}>
      <span class="key">${item.key}</span> <bdi>${item.title}</bdi>
    </a>
    <span class="muted">
      <${Name} handle=${item.changed_by} /> · <${Time} at=${item.changed_at} ago />
    </span>
    ${useOperator() && children && html`<div class="actions">${children}</div>`}
  </li>`;
}

function ReviewRow({ row: item }) {
  const branches = useBranches(item.key).data?.rows ?? [];
  const mark = MARKS[branches[0]?.check?.verdict] ?? (branches[0]?.unpushed && "not pushed");
  return html`<${ItemRow} row=${item}>
    ${mark && html`<span class="status warn">${mark}</span>`}
    <${ReviewButtons} item=${item} branches=${branches} />
  <//>`;
}

function AskedRow({ row: item }) {
  const [question, setQuestion] = useState(null);
  function read() {
    const { comment } = item.questions.find(({ ask }) => ask === session.get().person);
    const query = { comments_before: comment + 1, comments: 1 };
    get(itemPath(item.key), query).then(({ comments }) => setQuestion(comments[0]), failed);
  }
  return html`<${ItemRow} row=${item}>
    <button type="button" aria-label="Answer ${item.key}" onClick=${read}>Answer</button>
    ${question &&
    html`<${Answer} item=${item} question=${question} onClose=${() => setQuestion(null)} />`}
  <//>`;
}

function NotifyButton() {
  const on = notifying.use();
  if (!canNotify) return null;
  const refused = "This browser blocks notifications. Allow them in its settings for this site.";
  const toggle = async () => (await toggleNotifications()) || notify(refused, "bad");
  return html`<button type="button" class="ghost" onClick=${toggle}>
    <${Icon} name=${on ? "bell" : "bell-off"} />${on ? "Notifications on" : "Notify me"}
  </button>`;
}

/** `first` is the id of the request that a notification's link names. */
function groupsOf({ rows: all, asked, review, assigned, added }, held, first) {
  const rows = all.toSorted((a, b) => Number(b.id === first) - Number(a.id === first));
  const requests = rows.filter((row) => row.kind !== "failed");
  const keyOf = (row) => row.key ?? `${row.handle} ${row.id}`;
  const group = (title, some, Row) => ({ title, rows: some, Row, keyOf });
  return [
    group("Waiting for you", requests.filter(isMine), RequestRow),
    group("Questions to you", asked, AskedRow),
    group("Failed", rows.filter((row) => row.kind === "failed"), RequestRow),
    group("Agents that cannot work", held, HeldRow),
    ...added.map((one) => ({ ...one, icon: null })),
    group("In review", review, ReviewRow),
    group("Assigned to you", assigned, ItemRow),
    group("Waiting for others", requests.filter((row) => !isMine(row)), RequestRow),
  ].filter((one) => one.rows.length);
}

export default function Inbox({ query }) {
  const { person, login } = session.use();
  const result = inbox.use();
  const held = [...useSeats().values()].filter((seat) => seat.held && seat.state !== "run");
  function groups(data) {
    const found = groupsOf(data, held, query.id);
    if (found.length) return found.map((one) => html`<${Group} key=${one.title} ...${one} />`);
    const chat = html`<a class="button" href=${href("chat")}>Chat with an agent</a>`;
    return html`<${Empty} icon="inbox" title="Nothing waits for you" actions=${chat}>
      Approvals, questions, failures and work to review appear here.
    <//>`;
  }
  const unbound = "For your own items, log in with `crewlet dashboard --person HANDLE`.";
  return html`<div class="column-page inbox">
    <${Page} title="Inbox" about=${!person && !login && html`<${Prose} text=${unbound} />`}
      actions=${html`<${NotifyButton} />`}>
      <${Failure} error=${result.data?.unread} retry=${result.reload} />
      <${Loaded} of=${result}>${groups}<//>
    <//>
  </div>`;
}
