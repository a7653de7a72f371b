// What a seat's page shows of its work, instructions, tools, lessons and budgets.

import { useGet, useOperator } from "../../api.js";
import { Badge, Empty, Loaded, Meter, Rows, Section } from "../../components.js";
import { Tabs } from "../../components.js";
import { domains } from "../../domains.js";
import { money, number } from "../../format.js";
import { html } from "../../lib.js";
import { href, setQuery } from "../../router.js";
import { SeatForm } from "./company-forms.js";
import { FormButton } from "./company.js";
import { SeatLessons } from "./lessons.js";
import { State } from "../work/work.js";

const REFRESH = { every: 5 };
const PERIODS = { day: "today", week: "this week", month: "this month" };

export const pathOf = (handle, rest = "") => `/seats/${encodeURIComponent(handle)}${rest}`;

/** A row of /budgets as "$3.80 left of $5.00 today". It does not show the budget's own sum, which
 *  counts from when the budget was set and so may differ from the day's spend. */
export function leftOf({ spent, limit, unit, period }) {
  const left = Math.max(0, limit - spent);
  const of = unit === "USD" ? `${money(left)} left of ${money(limit)}`
    : `${number(left)} left of ${number(limit)} tokens`;
  return `${of} ${PERIODS[period] ?? period}`;
}

export function Items({ handle }) {
  const path = domains.use().tracker && "/work";
  const open = useGet(path, { assignee: handle, read_level: "stale" }, REFRESH);
  const row = (item) => html`<li class="row" key=${item.key}>
    <a class="grow" href=${href("work", item.key)}>
      <span class="key muted">${item.key}</span> <bdi>${item.title}</bdi>
    </a>
    <${State} state=${item.state} />
  </li>`;
  const items = open.data?.items ?? [];
  if (!items.length) return null;
  const isCut = open.data.more ?? open.data.next != null;
  const all = isCut && html`<a href=${href("work", { assignee: handle })}>All on the board</a>`;
  return html`<${Section} title="Open items" count="${items.length}${isCut ? "+" : ""}" actions=${all}>
    <${Rows}>${items.map(row)}<//>
  <//>`;
}

const FOR_OPERATORS = html`<${Empty} icon="lock" title="Only operators see this" />`;

export function Instructions({ handle, member, chart, query }) {
  const operator = useOperator();
  const item = query.turn === "item";
  const prompt = useGet(operator && pathOf(handle, "/prompt"), { item });
  if (!operator) return FOR_OPERATORS;
  const edit = html`<${FormButton} form=${SeatForm} chart=${member && chart} seat=${member}
    label="Edit instructions" />`;
  const turns = { chat: "In a chat", item: "On an item" };
  return html`<${Loaded} of=${prompt}>
    ${({ rows: [{ text }] }) => text
      ? html`<${Section} title="System prompt" actions=${edit}>
          ${domains.get().tracker && html`<${Tabs} tabs=${turns} name="turn" label="Turn" />`}
          <pre class="prompt">${text}</pre>
          <p class="muted small">Messages, lessons and the time follow it in each turn.</p>
        <//>`
      : html`<${Empty} icon="terminal" title="This agent builds its own prompt" actions=${edit}>
          Its code receives the goal, background and responsibilities of its role.
        <//>`}
  <//>`;
}

export function Tools({ member, chart }) {
  const rules = [["read", "Reads"], ["write", "Writes"], ["approve", "Needs approval"]];
  const row = (server) => html`<li class="row" key=${server.name}>
    <span class="grow server">
      <b>${server.name}</b>
      ${rules.filter(([key]) => server[key].length).map(([key, label]) =>
        html`<span><span class="muted">${label}: </span>${server[key].join(", ")}</span>`)}
    </span>
    <${Badge} tone=${server.on ? "good" : ""}>${server.on ? "On" : "Off"}<//>
  </li>`;
  if (!member?.tools.length) {
    return html`<${Empty} icon="wrench" title="No tool server">
      Servers are declared in the company file. Each can then be switched on or off here.
    <//>`;
  }
  const edit = member.tools.some((one) => one.switchable) &&
    html`<${FormButton} form=${SeatForm} chart=${chart} seat=${member} label="Choose tools" />`;
  return html`<${Section} title="Tool servers" actions=${edit}>
    <${Rows}>${member.tools.map(row)}<//>
  <//>`;
}

/** The sections of the tab Memory. Each gets `handle`, and `member` from /company. */
const MEMORY = [
  SeatLessons,
];

export function Memory(props) {
  if (!useOperator()) return FOR_OPERATORS;
  return MEMORY.map((Part) => html`<${Part} ...${props} />`);
}

export function Budgets({ handle, chart }) {
  const budgets = useGet("/budgets", { handle }, REFRESH);
  const whose = (scope) =>
    scope.startsWith("seat ") ? "Own" : scope.replace(/^unit /, "").replace(/^company$/, "Company");
  const row = (budget) => html`<li class="row">
    <b class="grow">${whose(budget.scope)}</b>
    <span class="used">${leftOf(budget)}<${Meter} used=${budget.spent} limit=${budget.limit} /></span>
  </li>`;
  const edit = chart?.editable &&
    html`<button type="button" onClick=${() => setQuery({ edit: "budget" })}>Change budget</button>`;
  return html`<${Section} title="Budgets" actions=${edit}>
    <${Loaded} of=${budgets}>
      ${({ rows }) => rows.length
        ? html`<${Rows}>${rows.toReversed().map(row)}<//>`
        : html`<p class="muted">No budget limits this agent.</p>`}
    <//>
  <//>`;
}
