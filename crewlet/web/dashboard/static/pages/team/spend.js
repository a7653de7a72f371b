// What the agents did and spent on the company's days, and the state of the budgets.

import { useGet } from "../../api.js";
import { Badge, Card, Empty, Filters, Loaded, Meter, Page, Person } from "../../components.js";
import { AgentFilter, SelectFilter, Stats, Table, Tabs, Time } from "../../components.js";
import { Chart } from "../../components/chart.js";
import { counted, duration, money, number } from "../../format.js";
import { html, useMemo } from "../../lib.js";
import { nameOf, roster } from "../../roster.js";
import { href } from "../../router.js";
import { Share, costOf, pick, subjectHref } from "../parts/bits.js";
import { Subject } from "../parts/subject.js";
import { BudgetForm } from "./company-forms.js";
import { FormButton, useCompany } from "./company.js";

const DAY_MS = 86_400_000;
const EVERY_S = 30;
const OTHER = "(other)";
const PERIODS = [
  ["", "Last 30 days"],
  ["1", "Today"],
  ["7", "Last 7 days"],
  ["90", "Last 90 days"],
  ["181", "Last 6 months"],
];
const MEASURES = { cost_usd: "USD", tokens: "Tokens", turns: "Turns" };

const cost = (row) => costOf(row) ?? "–";
const figure = (title, cell, minor = false) => ({ title, cell, minor, number: true, width: "6rem" });
const TURNS = figure("Turns", (row) => number(row.turns), true);
const REQUESTS = figure("Requests", (row) => number(row.requests), true);
const SPENT = [figure("Tokens", (row) => number(row.tokens)), { ...figure("Cost", cost), width: "9rem" }];

function itemLink(key) {
  return subjectHref(key) ? html`<${Subject} conversation=${key.replace(" ", ":")} />` : key;
}

/** For each tab: its title, its figures, and how a key is shown. `count` replaces the measure. */
const GROUPS = {
  seat: {
    title: "Agent",
    figures: [TURNS, ...SPENT],
    none: "The company",
    name: (key) => html`<${Person} handle=${key} />`,
  },
  item: { title: "Item", figures: [TURNS, ...SPENT], none: "No item", name: itemLink },
  unit: { title: "Unit", figures: [TURNS, ...SPENT], none: "No unit" },
  model: { title: "Model", figures: [REQUESTS, ...SPENT] },
  day: { title: "Day", figures: [TURNS, ...SPENT] },
  page: { title: "Page", figures: [figure("Reads", (row) => number(row.reads))], count: "reads" },
  skill: { title: "Skill", figures: [figure("Uses", (row) => number(row.loads))], count: "loads" },
};
const TABS = Object.fromEntries(Object.entries(GROUPS).map(([by, { title }]) => [by, title]));

/** Compare by cost if any price is known. */
const measureOf = ({ total }) => Object.keys(MEASURES).find((name) => total[name]) ?? "turns";

function Days({ usage }) {
  const measure = measureOf(usage);
  const data = useMemo(() => {
    const amounts = new Map(usage.days.map((day) => [day.key, day[measure]]));
    const first = Date.parse(usage.since);
    const length = Math.min(181, (Date.parse(usage.until) - first) / DAY_MS + 1);
    const days = Array.from({ length }, (_, index) =>
      new Date(first + index * DAY_MS).toISOString().slice(0, 10),
    );
    // The chart labels times in the browser's zone, so each day stands at its local midnight.
    const times = days.map((day) => Date.parse(`${day}T00:00`) / 1000);
    return [times, days.map((day) => amounts.get(day) ?? 0)];
  }, [usage]);
  if (data[0].length < 3) return null;
  return html`<${Card} title="${MEASURES[measure]} a day">
    <${Chart}
      label="${MEASURES[measure]} a day. The table by day has the same figures."
      data=${data}
      series=${[{ label: MEASURES[measure], colour: "accent" }]}
      height=${130}
      bars
    />
  <//>`;
}

function Guess({ usage: { since, until } }) {
  const { rows = [] } = useGet("/usage", { since, until, by: "model" }).data ?? {};
  const models = rows.filter((row) => row.guessed_requests > 0).map((row) => row.key).join(", ");
  return html`<div class="banner request" role="status">
    <p>
      <b>The cost is a guess, and may be too high.</b> The price of the model <bdi>${models}</bdi> was not
      known, so a high price was assumed. Budgets are used up at that price too.
    </p>
    <p>
      A price cannot be set in the browser. Ask the person who runs your server to give the model a${" "}
      <code>price</code> in the settings file there, usually <code>company.yaml</code>.
    </p>
  </div>`;
}

function Totals({ usage }) {
  const { total } = usage;
  if (!usage.days.length) {
    return html`<${Empty} icon="circle-dollar-sign" title="Nothing was spent in this period">
      Turns and their cost appear here within a minute.
    <//>`;
  }
  const unpriced = counted(total.unpriced_requests, "request");
  const cached = Math.round((100 * total.cached_tokens) / total.input_tokens);
  const stats = [
    ["Cost", cost(total), total.unpriced_requests > 0 && `without ${unpriced} of unknown price`],
    ["Turns", number(total.turns), `${duration(total.turn_seconds)} of work`],
    ["Tokens", number(total.tokens), cached > 0 && `${cached} % of the input was cached`],
    ["Requests to models", number(total.requests)],
  ];
  return html`<${Stats} items=${stats} />
    ${total.guessed_requests > 0 && html`<${Guess} usage=${usage} />`}
    <${Days} usage=${usage} />`;
}

function Group({ by, usage }) {
  const { title, figures, none = "Unknown", name = String, count } = GROUPS[by];
  const measure = count ?? measureOf(usage);
  const share = (row) => row[measure] / usage.total[measure] || 0;
  function key(row) {
    if (row.key && row.key !== OTHER) return name(row.key);
    return html`<span class="muted">${row.key ? "All others" : none}</span>`;
  }
  const bar = (row) =>
    html`<div class="share">
      <${Share} share=${share(row)} />
      <span class="number muted">${Math.round(100 * share(row))} %</span>
    </div>`;
  return html`<${Table}
    label="By ${title.toLowerCase()}"
    columns=${[{ title, cell: key }, { title: "Share", width: "24%", minor: true, cell: bar }, ...figures]}
    rows=${by === "day" ? usage.rows.toReversed() : usage.rows}
    rowKey=${(row) => row.key}
    empty=${html`<${Empty} title="No ${title.toLowerCase()} was used in this period" />`}
  />`;
}

const amount = (value, unit) => (unit === "USD" ? money(value) : `${number(value)} tokens`);

function used({ spent, reserved, limit, left }) {
  return html`<div class="share">
    <${Meter} used=${spent + reserved} limit=${limit} />
    ${left <= 0
      ? html`<${Badge} tone="bad">full<//>`
      : html`<span class="number muted">${Math.round((100 * (spent + reserved)) / limit)} %</span>`}
  </div>`;
}

function scope(budget) {
  const [kind, ...path] = budget.scope.split(" ");
  if (kind !== "seat") return path.join(" ") || "The company";
  return html`<a href=${href("seats", path[0])}>${nameOf(path[0])}</a>`;
}

const BUDGET_COLUMNS = [
  { title: "For", cell: scope },
  { title: "Per", cell: (budget) => budget.period },
  { title: "Used", width: "24%", cell: used },
  ...Object.entries({ spent: "Spent", reserved: "Reserved", left: "Left", limit: "Limit" }).map(
    ([name, title]) => ({
      title,
      number: true,
      minor: name === "reserved" || name === "left",
      cell: (budget) => amount(budget[name], budget.unit),
    }),
  ),
  {
    title: "Resets",
    number: true,
    minor: true,
    cell: (budget) => html`<${Time} at=${budget.resets_at} ago />`,
  },
];

function editButton(chart, budget) {
  const seat = chart.seats.find(({ handle }) => budget.scope === `seat ${handle}`);
  const unit = chart.units.find(({ path }) => budget.scope === `unit ${path.join("/")}`)?.path;
  if (!seat && !unit && budget.scope !== "company") return null;
  return html`<${FormButton} form=${BudgetForm} chart=${chart} seat=${seat} unit=${unit}
    label="Edit" name="Edit the budget: ${budget.scope}, ${budget.period}" />`;
}

function Budgets({ seat }) {
  const chart = useCompany().data?.rows[0];
  const edit = { title: "Change", cell: (budget) => editButton(chart, budget) };
  const columns = chart?.editable ? [...BUDGET_COLUMNS, edit] : BUDGET_COLUMNS;
  const budgets = useGet("/budgets", seat ? { handle: seat } : {}, { every: EVERY_S });
  const set = html`<${FormButton} form=${BudgetForm} chart=${chart} label="Set a budget" />`;
  const none = html`<${Empty} title="No budget limits the spend" actions=${set} />`;
  const table = ({ rows }) =>
    html`<${Table} label="Budgets" columns=${columns} rows=${rows} empty=${none} />
      ${rows.length > 0 && html`<p class="muted small">At a limit, its agents wait until it resets or is raised.</p>`}`;
  return html`<${Card} title=${seat ? `Budgets of ${nameOf(seat)}` : "Budgets"}>
    <${Loaded} of=${budgets}>${table}<//>
  <//>`;
}

function Horizon({ usage }) {
  const nodes = Object.entries(usage.horizon);
  if (nodes.length < 2) return null;
  const node = ([id, at], index) => html`${index ? ", " : " "}${id} <${Time} at=${at} ago />`;
  return html`<p class="muted small">The nodes last reported:${nodes.map(node)}.</p>`;
}

export default function Spend({ query }) {
  const filter = pick(query, ["seat", "days", "since", "until"]);
  const by = Object.hasOwn(GROUPS, query.by) ? query.by : "seat";
  const usage = useGet("/usage", filter, { every: EVERY_S });
  const other = useGet(by === "seat" ? null : "/usage", { ...filter, by }, { every: EVERY_S });
  const agents = [...roster.use()].flatMap(([id, seat]) => (seat.kind === "agent" ? [id] : []));
  const about = usage.data && `Days are counted in ${usage.data.timezone}.`;
  return html`<${Page} title="Spend" about=${about}>
    <${Filters}>
      <${AgentFilter} />
      <${SelectFilter} name="days" label="Period" options=${PERIODS} any=${null} />
    <//>
    ${usage.data?.current === false &&
    html`<p class="banner warn" role="status">
      The latest figures may be missing, because their storage does not answer.
    </p>`}
    <${Loaded} of=${usage}>${(data) => html`<${Totals} usage=${data} />`}<//>
    <${Budgets} seat=${agents.includes(query.seat) ? query.seat : ""} />
    ${usage.data?.days.length > 0 &&
    html`<${Card}>
        <${Tabs} name="by" label="Group by" tabs=${TABS} />
        <${Loaded} of=${by === "seat" ? usage : other}>${(data) => html`<${Group} by=${by} usage=${data} />`}<//>
      <//>
      <${Horizon} usage=${usage.data} />`}
  <//>`;
}
