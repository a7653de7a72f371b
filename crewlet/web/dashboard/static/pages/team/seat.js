// One seat: its role, its state and the reasons for it, the acts on it, and an agent's tabs.

import { useGet } from "../../api.js";
import { ActButton, Badge, Empty, Facts, Loaded, Page, Prose, Rows } from "../../components.js";
import { Avatar, Coverage, Loading, Person, SeatLink, Table, Tabs, Time } from "../../components.js";
import { CheckField, SelectField, TextField } from "../../components.js";
import { isFleet } from "../../domains.js";
import { counted, duration, number } from "../../format.js";
import { inbox } from "../../inbox.js";
import { html, useState } from "../../lib.js";
import { coverage, live } from "../../live.js";
import { nameOf } from "../../roster.js";
import { href, setQuery } from "../../router.js";
import { State, labelOf, sentNote } from "../../states.js";
import { word } from "../../words.js";
import { Erase } from "../activity/erase.js";
import { newName } from "../chat/chat.js";
import { Conversation, PREFIX } from "../chat/open-chat.js";
import { AutomergeField, automergeOf } from "../work/automerge.js";
import { costOf } from "../parts/bits.js";
import { conversationName, placeOf } from "../parts/subject.js";
import { BudgetForm, SeatForm } from "./company-forms.js";
import { FormButton, modelOf, useCompany } from "./company.js";
import { DelayedTasks } from "./delayed.js";
import { HeldBanner } from "./held.js";
import { WaitingTasks } from "./waits.js";
import { Fold, Request } from "../inbox/requests.js";
import { Budgets, Instructions, Items, Memory, Tools, pathOf } from "./seat-tabs.js";
import { useSeats } from "../work/status.js";
import { TurnLines } from "../activity/turn-lines.js";
import { commas } from "../work/work.js";

const REFRESH = { every: 5 };
const TURNS_SHOWN = 15;
const REPORTS_SHOWN = 20;
const FAILED_SHOWN = 3;
const MAIL_SHOWN = 50;

/** These holds end when their cause does, or have their own button in the banner. */
const NOT_RELEASED = ["provider", "setup", "budget", "paused", "unconfirmed", "run", "no handler"];

function Message({ label }) {
  return html`<${TextField} label=${label} name="text" rows=${4} required />`;
}

function Move({ seat }) {
  const nodes = useGet("/fleet", null, { every: 15 }).data?.rows ?? [];
  const others = nodes.filter((node) => node.state === "serving" && node.id !== seat.owner);
  if (!others.length) return null;
  const args = ({ node }) => ({ handle: seat.handle, node });
  // If another person moves the seat, an open dialog must not offer other nodes in place of the chosen one.
  return html`<${ActButton} key=${seat.owner} verb="seat.move" args=${args} label="Move"
    confirm="Move ${seat.name}" undoable>
    <p>It moves when its running turn has ended. Its messages move with it.</p>
    <${SelectField} label="To node" name="node" options=${others.map(({ id }) => id)} />
  <//>`;
}

/** The banner of a paused agent has the way back. */
function Pause({ seat: { handle, name, paused_at } }) {
  const hasBanner = useSeats().get(handle)?.state === "paused";
  if (paused_at) {
    return !hasBanner && html`<${ActButton} verb="seat.resume" args=${{ handle }} label="Resume" primary />`;
  }
  const args = ({ stop, reason }) => ({ handle, reason, stop_running: Boolean(stop) });
  return html`<${ActButton} verb="seat.pause" args=${args} label="Pause" confirm="Pause ${name}"
    undoable done=${() => `${name} is paused`}>
    <p>${name} begins no new work until you click Resume, also after a restart. Its messages wait.</p>
    <${TextField} label="Why (optional)" name="reason" maxlength="200" />
    <${CheckField} label="Also stop its running turn" name="stop" />
  <//>`;
}

function TurnChoice({ handle }) {
  const turns = useGet("/turns", { seat: handle, limit: 200 }).data?.rows ?? [];
  const running = turns.filter((turn) => turn.outcome === "running");
  const about = ({ conversation: key }) => placeOf(key).item ?? conversationName({ key: key || "event:" });
  const since = (turn) => new Date(turn.started_at).toLocaleTimeString("en-GB");
  const options = running.map((turn) => [turn.id, `${about(turn)}, since ${since(turn)}`]);
  return running.length > 1 && html`<${SelectField} label="Turn" name="turn_id" options=${options} />`;
}

function Acts({ seat, working }) {
  const { handle, name } = seat;
  const withText = ({ text, ...values }) => ({ handle, text, ...automergeOf(values) });
  const toTurn = ({ text, turn_id }) => ({ handle, text, turn_id });
  const release = (reason) =>
    html`<${ActButton} key=${reason} verb="seat.release" args=${{ handle, reason }}
      label="Release ${reason}" primary />`;
  return html`${seat.holds.filter((hold) => !NOT_RELEASED.includes(hold)).map(release)}
    <${Pause} seat=${seat} />
    <${Move} seat=${seat} />
    ${working &&
    html`<${ActButton} verb="seat.tell" args=${toTurn} label="Add a note to its current work"
      confirm="A note to ${name}" form=${{ label: "Add the note" }}>
      <p>${name} reads your note in the middle of its current work.</p>
      <${TurnChoice} handle=${handle} />
      <${Message} label="Note" />
    <//>`}
    <${ActButton} verb="send" args=${withText} label="Send a message" confirm="New message to ${name}"
      done=${() => sentNote(`${name} has the message`, [handle])}>
      <p>It is one piece of work, outside any chat. Its result appears on this page, under Work.</p>
      <${Message} label="Message" /><${AutomergeField} />
    <//>`;
}

function useRequests(handle) {
  const rows = inbox.use().data?.rows ?? [];
  return rows.filter((row) => row.handle === handle);
}

function Requests({ handle }) {
  const all = useRequests(handle);
  const failed = all.filter(({ kind }) => kind === "failed");
  const rows = [...all.filter(({ kind }) => kind !== "failed"), ...failed.slice(0, FAILED_SHOWN)];
  const line = (row) =>
    html`<li key=${row.id} class="row tall"><${Request} row=${row} withSubject /></li>`;
  return rows.length > 0 && html`<${Rows} label="Waiting for a person">${rows.map(line)}<//>`;
}

/** The node's own words, as `crewlet why` prints them. */
function Reasons({ handle }) {
  const reason = ({ code, text }) =>
    html`<li class="reason"><span><${Badge}>${labelOf(code)}<//></span><${Prose} text=${text} /></li>`;
  return html`<${Loaded} of=${useGet(pathOf(handle, "/why"), null, REFRESH)}>
    ${({ rows }) => html`<ul class="plain">${rows.map(reason)}</ul>`}
  <//>`;
}

function Why({ handle }) {
  return html`<div class="links why">
    <${Fold} class="details" head="Technical details">
      <${Reasons} handle=${handle} /><a href=${href("events", { seat: handle })}>All events</a>
    <//>
  </div>`;
}

const partial = (answer) => !answer.coverage.complete && html`<${Coverage} ...${answer} />`;

function Turns({ handle }) {
  return html`<${Loaded} of=${useGet("/turns", { seat: handle, limit: TURNS_SHOWN }, REFRESH)}>
    ${(page) => html`${partial(page)}
      <${TurnLines} turns=${page.rows} unnamed />
      ${!page.rows.length && html`<${Empty}>It has not worked yet.<//>`}
      <div class="actions">
        <a class="button" href=${href("activity", { seat: handle })}>All its activity</a>
      </div>`}
  <//>`;
}

const MAIL_COLUMNS = [
  { title: "Waits", cell: (mail) => duration(mail.waits_s), class: "nowrap" },
  { title: "From", cell: (mail) => nameOf(mail.sender || mail.source) },
  { title: "Kind", cell: (mail) => word("event", mail.type), minor: true },
  { title: "Text", cell: (mail) => mail.text || mail.summary },
];

function Mail({ handle }) {
  return html`<${Loaded} of=${useGet(pathOf(handle, "/inbox"), { most: MAIL_SHOWN }, REFRESH)}>
    ${({ rows }) => html`<${Table} label="Waiting messages" columns=${MAIL_COLUMNS} rows=${rows}
        empty="No message waits for it." />
      ${rows.length === MAIL_SHOWN && html`<p class="muted">These are the oldest messages.</p>`}`}
  <//>`;
}

const ASK_COLUMNS = [
  { title: "Question from", cell: (ask) => html`<${SeatLink} handle=${ask.asker} />` },
  { title: "To", cell: (ask) => html`<${SeatLink} handle=${ask.target} />` },
  { title: "State", cell: (ask) => html`<${Badge}>${ask.state}<//>` },
  { title: "Reason", cell: (ask) => ask.reason },
  { title: "Quiet for", cell: (ask) => duration(ask.quiet_s), number: true },
];

function Asks({ handle }) {
  const own = (rows) => rows.filter((ask) => [ask.asker, ask.target].includes(handle)).reverse();
  return html`<${Loaded} of=${useGet("/asks", { all: true }, REFRESH)}>
    ${({ rows }) => html`<${Table} label="Questions to and from colleagues" columns=${ASK_COLUMNS} rows=${own(rows)}
      empty="It has not asked a colleague, or been asked, in the last seven days." />`}
  <//>`;
}

const spendColumns = (title) => [
  { title, cell: (row) => row.key },
  { title: "Requests", cell: (row) => number(row.requests), number: true },
  { title: "Tokens", cell: (row) => number(row.tokens), number: true },
  { title: "Cost", cell: (row) => costOf(row) ?? "–", number: true },
];

function Spend({ handle }) {
  const tables = ({ total, since, rows, days, timezone }) => html`
    <${Facts} items=${[
      ["Since", since],
      ["Tokens", number(total.tokens)],
      ["Cost", costOf(total)],
    ]} />
    <${Table} label="Spend by model" columns=${spendColumns("Model")} rows=${rows} />
    <${Table} label="Spend by day" columns=${spendColumns(`Day (${timezone})`)}
      rows=${days.filter((day) => day.requests).reverse()} />`;
  const none = html`<${Empty}>No model request is recorded.<//>`;
  return html`<${Loaded} of=${useGet("/usage", { seat: handle, by: "model" }, { every: 30 })}>
    ${(usage) => (usage.total.requests ? tables(usage) : none)}
  <//>`;
}

function Summary({ handle, seat }) {
  const now = live.use()?.seats.get(handle);
  const dead = html`<a href=${href("dead-letters", { seat: handle })}>${counted(now?.dead, "message")}</a>`;
  // As on the page Team: an agent whose request is open has no turn, but is not idle.
  const isAsking = useRequests(handle).some(({ kind }) => kind !== "failed");
  const open = seat.waiting == null ? null : seat.waiting + seat.in_flight;
  return html`<div class="links summary">
    <${Facts} items=${[
      ["State", now ? html`<${State} state=${now.state === "idle" && isAsking ? "run" : now.state} />` : seat.state],
      ["Since", now?.since && html`<${Time} at=${now.since} ago />`],
      ["Node", isFleet.use() && seat.owner ? html`<a href="#/fleet">${seat.owner}</a>` : null],
      ["Waiting", open ? counted(open, "message") : null],
      ["Failed", now?.dead ? dead : null],
      ["Last active", seat.last_turn && html`<${Time} at=${seat.last_turn} ago />`],
    ]} />
  </div>`;
}

function Chat({ handle, member, query }) {
  const [fresh] = useState(() => newName(handle));
  const name = query.name || fresh;
  return html`<div class="actions">
      <a class="small grow" href=${href("chat", { seat: handle })}>Earlier chats</a>
      ${query.name && html`<${Erase} conversation=${PREFIX + name} seats=${[handle]} />`}
    </div>
    <${Conversation} key=${name} agent=${member ?? { handle }} name=${name}
      isNew=${!query.name} onSent=${(sent) => setQuery({ name: sent })} />`;
}

const TABS = {
  turns: ["Work", Requests, Items, WaitingTasks, DelayedTasks, Turns],
  chat: ["Chat", Chat],
  instructions: ["Instructions", Instructions],
  tools: ["Tools", Tools],
  memory: ["Lessons", Memory],
  spend: ["Spend", Budgets, Spend],
  mail: ["Waiting messages", Mail],
  asks: ["Colleagues", Asks],
};
const LABELS = Object.fromEntries(Object.entries(TABS).map(([tab, [label]]) => [tab, label]));

function Role({ member, chart }) {
  const people = (handles) =>
    handles.length > 0 && commas(handles.map((one) => html`<${Person} handle=${one} />`));
  const managed = people(member.manages.slice(0, REPORTS_SHOWN));
  const more = member.manages.length - REPORTS_SHOWN;
  const rest = more > 0 && html` and <a href=${href("team", { tab: "lines" })}>${more} more</a>`;
  return html`<div>
    <${Facts} items=${[
      ["Mention as", `@${member.handle}`],
      [member.kind === "agent" ? "Model" : "Kind", modelOf(member, chart)],
      ["Unit", member.unit.join(" / ") || null],
      ["Reports to", people(member.reports_to) || null],
      ["Manages", managed ? [managed, rest] : null],
    ]} />
  </div>`;
}

const editButton = (chart, member) =>
  member && html`<${FormButton} form=${SeatForm} chart=${chart} seat=${member} label="Edit"
    icon="pencil" />`;

function Human({ handle, member, chart }) {
  return html`<${Page} title=${member.name} about=${member.goal}
    actions=${editButton(chart, member)} lead=${html`<${Avatar} name=${handle} size="lg" />`}>
    <${Role} member=${member} chart=${chart} /><${Items} handle=${handle} />
  <//>`;
}

function Agent(props) {
  const { handle, member, chart, query } = props;
  const shown = useGet(pathOf(handle), null, REFRESH);
  const seat = shown.data?.rows[0];
  const [, ...views] = Object.hasOwn(TABS, query.tab) ? TABS[query.tab] : TABS.turns;
  const actions = seat && html`<${Acts} seat=${seat} working=${Boolean(seat.running)} />
    ${editButton(chart, member)}`;
  const answered = coverage.use();
  const isWhole = answered?.complete && answered.nodes.every((node) => !node.error);
  const editsBudget = chart?.editable && member && query.edit === "budget";
  return html`<${Page} title=${seat?.name ?? member?.name ?? handle} about=${seat?.goal}
    lead=${html`<${Avatar} name=${handle} size="lg" />`} actions=${actions}
    coverage=${isWhole ? null : answered}>
    <${HeldBanner} handle=${handle} />
    <${Loaded} of=${shown}>
      ${() => html`<div class="seat-page">
        <div class="stack">
          <${Tabs} tabs=${LABELS} />${views.map((View) => html`<${View} ...${props} />`)}
        </div>
        <div class="stack aside">
          ${member && html`<${Role} member=${member} chart=${chart} />`}
          <${Summary} handle=${handle} seat=${seat} /><${Why} handle=${handle} />
          ${isWhole && html`<${Coverage} coverage=${answered} />`}
        </div>
      </div>`}
    <//>
    ${editsBudget && html`<${BudgetForm} chart=${chart} seat=${member}
      onClose=${() => setQuery({ edit: "" })} />`}
  <//>`;
}

export default function Seat({ params: { handle }, query }) {
  const company = useCompany();
  const chart = company.data?.rows[0];
  const member = chart?.seats.find((seat) => seat.handle === handle);
  if (company.loading) return html`<${Loading} />`;
  return html`<${member?.kind === "human" ? Human : Agent} key=${handle} handle=${handle}
    member=${member} chart=${chart} query=${query} />`;
}
