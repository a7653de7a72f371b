// The org chart with what each agent does and spends, and the history of the company file.

import { useGet, useOperator } from "../../api.js";
import { Avatar, Badge, Dialog, Diff, Empty, Loaded, Meter, Name, Page } from "../../components.js";
import { Failure, Rows, Tabs, Time } from "../../components.js";
import { domains } from "../../domains.js";
import { counted, money } from "../../format.js";
import { inbox } from "../../inbox.js";
import { groupBy, html, useState } from "../../lib.js";
import { href } from "../../router.js";
import { State } from "../../states.js";
import { costOf } from "../parts/bits.js";
import { CompanyForm, HireForm, UnitForm } from "./company-forms.js";
import { ChangeDialog, Download, FormButton, modelOf, useCompany } from "./company.js";
import { leftOf } from "./seat-tabs.js";
import { useSeats } from "../work/status.js";
import { commas } from "../work/work.js";

const REFRESH = { every: 5 };
const SHOWN = 48;
const RECENT_TURNS = 100;

/** The start of the company's day, to the minute. */
function midnightIn(timeZone) {
  const format = { hour: "numeric", minute: "numeric", hourCycle: "h23", timeZone };
  const now = new Date(Math.floor(Date.now() / 60_000) * 60_000);
  let clock;
  try {
    clock = now.toLocaleTimeString("en-GB", /** @type {Json} */ (format));
  } catch {
    return null; // the browser does not know the zone
  }
  const [hours, minutes] = clock.split(":").map(Number);
  return new Date(now.getTime() - (hours * 60 + minutes) * 60_000).toISOString();
}

/** `activity(handle)` is what a seat's card says beside the chart. `failed` is a read that failed. */
function useActivity(chart) {
  const seats = useSeats();
  const requests = inbox.use().data?.rows ?? [];
  const since = midnightIn(chart.timezone);
  const spending = useGet(since && "/spend", { since }, { every: 15 });
  const limits = useGet("/budgets", null, REFRESH);
  const recent = useGet("/turns", { limit: RECENT_TURNS }, REFRESH);
  const open = useGet(domains.use().tracker && "/work", { read_level: "stale" }, REFRESH);
  const spend = spending.data?.by_seat;
  const budgets = groupBy(limits.data?.rows ?? [], (row) => row.scope);
  const turns = recent.data?.rows ?? [];
  const items = open.data?.items ?? [];
  function activity(handle) {
    const isAsking = requests.some((row) => row.handle === handle && row.kind !== "failed");
    const own = seats.get(handle)?.state;
    const state = own === "idle" && isAsking ? "run" : own;
    const turn = turns.find((one) => one.seat === handle && one.outcome === "running");
    const item =
      items.find(({ key }) => turn?.conversation === `tracker:${key}`) ??
      items.find((one) => one.assignee === handle && one.state === "doing");
    const task = item?.title ?? (turn?.conversation.startsWith("chat:") ? "In a chat" : "");
    const spent = spend && (costOf(spend.find(({ key }) => key === handle)) ?? money(0));
    return { state, task, spent, budget: budgets.get(`seat ${handle}`)?.[0] };
  }
  return { activity, failed: [spending, limits, recent, open].find(({ error }) => error) };
}

function Spent({ spent, budget }) {
  return html`<p class="muted small">${spent ? `Today: ${spent}` : "–"}</p>
    ${budget &&
    html`<p class="muted small">${leftOf(budget)}</p>
      <${Meter} used=${budget.spent} limit=${budget.limit} />`}`;
}

function Member({ seat, chart, lead, activity }) {
  const { state, task, ...spending } = activity(seat.handle);
  const managers = seat.reports_to.map((handle) => html`<${Name} handle=${handle} />`);
  return html`<a class="card member" href=${href("seats", seat.handle)}>
    <span class="member-head">
      <${Avatar} name=${seat.handle} size="lg" />
      <span class="member-name">
        <b class="cut" dir="auto">${seat.name}</b>
        <span class="muted small cut">${modelOf(seat, chart)}${lead && " · Lead"}</span>
      </span>
      ${state && html`<${State} state=${state} />`}
    </span>
    <p class="clamped ${task ? "" : "muted"}" dir="auto">${task || seat.goal}</p>
    ${managers.length > 0 && html`<p class="muted small cut">Reports to ${commas(managers)}</p>`}
    ${seat.kind === "agent" && html`<${Spent} ...${spending} />`}
  </a>`;
}

function Unit({ unit, chart, members, inner, activity }) {
  const [shown, setShown] = useState(SHOWN);
  const key = JSON.stringify(unit?.path ?? []);
  const seats = members.get(key) ?? [];
  const name = unit?.path.at(-1);
  const day = unit?.form.values["budget.day"];
  const shared = { chart, members, inner, activity };
  return html`<section class=${unit ? "unit" : "stack"}>
    ${unit && html`<div class="card-head">
      <h2 class="cut" dir="auto">${name}
        <span class="count">${[unit.purpose, day && `${day} a day`].filter(Boolean).join(" · ")}</span>
      </h2>
      <${FormButton} form=${UnitForm} chart=${chart} unit=${unit} icon="pencil" name="Edit ${name}"
        class="ghost square" />
    </div>`}
    ${seats.length > 0 && html`<div class="cards">
      ${seats.slice(0, shown).map((seat) => html`<${Member} key=${seat.handle} seat=${seat}
        chart=${chart} lead=${unit?.lead === seat.handle} activity=${activity} />`)}
    </div>`}
    ${seats.length > shown &&
    html`<button type="button" class="link" onClick=${() => setShown(shown + SHOWN)}>
      Show more of ${counted(seats.length, "member")}
    </button>`}
    ${inner.get(key)?.map((one) => html`<${Unit} key=${one.path.at(-1)} unit=${one} ...${shared} />`)}
  </section>`;
}

function Units({ chart }) {
  const members = groupBy(chart.seats, (seat) => JSON.stringify(seat.unit));
  const inner = groupBy(chart.units, (unit) => JSON.stringify(unit.path.slice(0, -1)));
  const { activity, failed } = useActivity(chart);
  return html`<${Failure} error=${failed?.error} retry=${failed?.reload} />
    <${Unit} chart=${chart} members=${members} inner=${inner} activity=${activity} />`;
}

/** A seat stands once, below its first manager. Seats that manage each other start at the top. */
function Lines({ chart }) {
  const reports = groupBy(chart.seats, (seat) => seat.reports_to[0] ?? "");
  const drawn = new Set();
  function branch(seat) {
    if (drawn.has(seat)) return null;
    drawn.add(seat);
    const below = (reports.get(seat.handle) ?? []).map(branch).filter(Boolean);
    return html`<li key=${seat.handle}>
      <a href=${href("seats", seat.handle)}>
        <${Avatar} name=${seat.handle} /><b class="cut" dir="auto">${seat.name}</b>
        <span class="muted cut">${[modelOf(seat, chart), seat.unit.at(-1)].filter(Boolean).join(" · ")}</span>
      </a>
      ${below.length > 0 && html`<ul>${below}</ul>`}
    </li>`;
  }
  const tops = [...(reports.get("") ?? []), ...chart.seats];
  return html`<ul class="plain lines">${tops.map(branch)}</ul>`;
}

function Changes({ revision, onClose }) {
  return html`<${Dialog} title="Revision ${revision}" class="wide" light onClose=${onClose}>
    <div class="stack">
      <${Loaded} of=${useGet(`/company/revisions/${revision}`)}>
        ${({ rows }) => html`<${Diff} text=${rows[0].diff.join("\n")} />`}
      <//>
      <div class="actions"><button type="button" onClick=${onClose}>Close</button></div>
    </div>
  <//>`;
}

function RevertForm({ chart, revision, onClose }) {
  return html`<${ChangeDialog} title="Revert to revision ${revision}" chart=${chart} onClose=${onClose}
    edit=${() => ({ revert_to: revision })} done="Reverted to revision ${revision}" />`;
}

function History({ chart }) {
  const [open, setOpen] = useState(0);
  const operator = useOperator();
  const row = ({ revision, active, at, by }) => html`<li class="row" key=${revision}>
    <span class="grow">
      <b>Revision ${revision}</b> by <${Name} handle=${by} />${" "}
      ${active && html`<${Badge} tone="good">Active<//>`}
    </span>
    <${Time} at=${at} ago />
    ${operator && html`<button type="button" aria-label="Changes of revision ${revision}"
      onClick=${() => setOpen(revision)}>Changes</button>`}
    ${!active && html`<${FormButton} form=${RevertForm} chart=${chart} revision=${revision}
      label="Revert" name="Revert to revision ${revision}" />`}
  </li>`;
  return html`<${Loaded} of=${useGet("/company/revisions", null, { every: 30 })}>
      ${({ rows }) => rows.length
        ? html`<${Rows} label="Revisions">${rows.map(row)}<//>
            ${operator && html`<div class="actions"><${Download} /></div>`}`
        : html`<${Empty} icon="git-compare" title="This company has no file" />`}
    <//>
    ${open > 0 && html`<${Changes} revision=${open} onClose=${() => setOpen(0)} />`}`;
}

const NEEDS_ADMIN = "Only an admin can hire, or edit the company.";
const HAS_NO_FILE = "This company has no file, so it cannot be edited here.";

const TABS = { units: "Units", lines: "Reporting lines", history: "History" };
const VIEWS = new Map(Object.entries({ lines: Lines, history: History }));

export default function Team({ query }) {
  const company = useCompany();
  const chart = company.data?.rows[0];
  const isLocked = useOperator() && chart && !chart.editable;
  const actions = html`
    <${FormButton} form=${CompanyForm} chart=${chart} label="Edit company" />
    <${FormButton} form=${UnitForm} chart=${chart} label="New unit" />
    <${FormButton} form=${HireForm} chart=${chart} label="Hire" icon="user-plus" class="primary" />`;
  return html`<${Page} title="Team" about=${chart?.mission} actions=${actions}>
    ${isLocked && html`<p class="banner">${chart.revision ? NEEDS_ADMIN : HAS_NO_FILE}</p>`}
    <${Tabs} tabs=${TABS} />
    <${Loaded} of=${company}>
      ${() => html`<${VIEWS.get(query.tab) ?? Units} chart=${chart} />`}
    <//>
  <//>`;
}
