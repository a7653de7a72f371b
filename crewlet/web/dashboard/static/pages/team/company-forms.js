// The forms that change the company file. An input is named by its key, and only changes are sent.

import { CheckField, IconButton, PickField, SelectField, TextField } from "../../components.js";
import { useForm } from "../../components.js";
import { html, useState } from "../../lib.js";
import { same } from "../../merge.js";
import { href, navigate } from "../../router.js";
import { ChangeDialog } from "./company.js";

const LISTS = ["responsibilities", "goals", "policies"];
const PERIODS = { day: "Per day", week: "Per week", month: "Per month" };
const SYSTEM_KEYS = {
  agent: "handler.agent.system",
  openai: "handler.openai.system",
  program: "handler.system",
};
const BLANK = { values: {}, locked: [] };
export const WEEKDAYS = "0 9 * * MON-FRI";
const NO_MANAGER = "(none)";

/** The values of a level's `Text` fields with these keys. */
function textsOf(form, keys, prefix = "") {
  const text = (value = "") => (Array.isArray(value) ? value.join("\n") : value).trim();
  return Object.fromEntries(keys.map((key) => [prefix + key, text(form.values[key])]));
}

function Text({ form = BLANK, name, prefix = "", hint, ...rest }) {
  const locked = form.locked.includes(name);
  return html`<${TextField} name=${prefix + name} disabled=${locked}
    hint=${locked ? "This uses a variable, so it is changed in the file." : hint} ...${rest} />`;
}

/** The changed values of the `Text` fields with these keys. */
function changedTexts(values, was, keys, prefix = "") {
  const set = {};
  for (const key of keys) {
    const text = (values[prefix + key] ?? "").trim();
    if (text === (was[prefix + key] ?? "")) continue;
    if (LISTS.includes(key)) set[key] = text.split("\n");
    else set[key] = key.startsWith("budget.") ? text.replace(/^\$?([\d.]+)$/, "$1 USD") : text;
  }
  return set;
}

const BUDGET_KEYS = Object.keys(PERIODS).map((period) => `budget.${period}`);
const nonEmpty = (changes) => changes.filter(({ set }) => Object.keys(set).length);

function Budget({ form, title = "Budget", prefix = "" }) {
  return html`<fieldset class="periods">
    <legend>${title}</legend>
    ${Object.entries(PERIODS).map(([period, label]) => html`<${Text} form=${form} prefix=${prefix}
      name="budget.${period}" label=${label} placeholder="No limit" />`)}
    <p class="field-note">Such as 5 USD or 2M tokens.</p>
  </fieldset>`;
}

/** The field `schedules` is the whole list. */
function Schedules({ form }) {
  const { values: { schedules }, set } = useForm();
  if (form.locked.includes("schedules")) return null;
  const add = () => set("schedules", [...schedules, { name: "", cron: WEEKDAYS, text: "" }]);
  function row(schedule, at) {
    const typed = (key) => (event) =>
      set("schedules", schedules.with(at, { ...schedule, [key]: event.target.value }));
    const field = (key, label, rows = 0) => html`<${TextField} name="schedules[${at}].${key}"
      label=${label} rows=${rows} required value=${schedule[key]} onInput=${typed(key)} />`;
    return html`<div class="schedule">
      ${field("name", "Schedule")}${field("cron", "When (cron)")}
      <${IconButton} icon="trash" label="Remove schedule"
        onClick=${() => set("schedules", schedules.toSpliced(at, 1))} />
      ${field("text", "Message", 2)}
    </div>`;
  }
  return html`${schedules.map(row)}
    <button type="button" class="link" onClick=${add}>Add a schedule</button>`;
}

const changedSchedules = ({ schedules }, was) => (same(schedules, was.schedules) ? {} : { schedules });

const unitOptions = (chart) => [
  ["[]", chart.name],
  ...chart.units.map(({ path }) => [JSON.stringify(path), path.join(" / ")]),
];
export const seatOptions = (seats) => seats.map(({ handle, name }) => [handle, name]);
const isNamed = (seat) => (who) => who === seat.handle || who === seat.name;

function managerOf(chart, seat) {
  return chart.seats.find(({ form }) => form.values.manages?.some(isNamed(seat)));
}

/** A reporting line is stated on the manager's role. */
function reportingChanges(chart, seat, chosen) {
  const [old, next] = [managerOf(chart, seat), chart.seats.find((one) => one.handle === chosen)];
  if (old === next) return [];
  const others = ({ form }) => (form.values.manages ?? []).filter((who) => !isNamed(seat)(who));
  return [
    old && { seat: old.handle, set: { manages: others(old) } },
    next && { seat: next.handle, set: { manages: [...others(next), seat.handle] } },
  ].filter(Boolean);
}

/** Where a unit has no lead, a new seat reports to the one agent at the top. */
function firstManager(chart, unit) {
  if (chart.units.some(({ path, lead }) => lead && same(path, unit))) return null;
  const agents = chart.seats.filter((one) => one.kind === "agent");
  const isTop = (one) => !agents.some(({ handle }) => one.reports_to.includes(handle));
  const tops = agents.filter((one) => one.manages.length && isTop(one));
  return tops.length === 1 ? tops[0] : null;
}

/** `manager` is chosen until the field has a value. */
function Place({ chart, seat, manager = null }) {
  const none = chart.units.some(({ lead }) => lead) ? "The unit's lead" : "No manager";
  const others = seatOptions(chart.seats.filter((one) => one.handle !== seat?.handle));
  return html`<div class="pairs">
    <${SelectField} name="unit" label="Unit" options=${unitOptions(chart)} />
    <${PickField} name="manager" label="Reports to" options=${[[NO_MANAGER, none], ...others]}
      first=${manager?.handle} />
  </div>`;
}

const modelOptions = (chart) =>
  Object.entries(chart.models).map(([name, id]) => [name, name === id ? id : `${name} (${id})`]);

/** The role's form, with the instructions that it takes from the company's handler. */
function formOf(seat, { form: company }) {
  if (seat.own_handler) return seat.form;
  const key = SYSTEM_KEYS.agent;
  return {
    values: { ...seat.form.values, [key]: company.values[key] },
    locked: [...seat.form.locked, ...company.locked.filter((one) => one === key)],
  };
}

const ROLE_KEYS = ["name", "goal", "backstory", "responsibilities", ...BUDGET_KEYS];
const SEAT_KEYS = [...ROLE_KEYS, ...Object.values(SYSTEM_KEYS)];
const UNIT_KEYS = ["name", "purpose", "goals", ...BUDGET_KEYS];
const COMPANY_KEYS = ["mission", "vision", "policies", ...BUDGET_KEYS, ...Object.values(SYSTEM_KEYS)];

function found(level, name) {
  if (!level) throw new Error(`${name} is no longer in the company.`);
  return level;
}

const seatIn = (chart, { handle, name }) =>
  found(chart.seats.find((one) => one.handle === handle), name);
const unitIn = (chart, path) => found(chart.units.find((one) => same(one.path, path)), path.at(-1));

/** Only a model may share the repository of a colleague. */
const runsModel = ({ kind, model = "" }, { runs }) =>
  kind === "agent" && Boolean(model || ["", "agent", "program"].includes(runs));

function hireOf(values, _was, chart) {
  const isAgent = values.kind === "agent";
  const set = changedTexts(values, {}, ["name", "goal", "handle", ...(isAgent ? BUDGET_KEYS : [])]);
  if (!isAgent) set.kind = values.kind;
  if (isAgent && values.model) set["handler.agent.models"] = [values.model];
  const hire = { op: "hire", unit: JSON.parse(values.unit), set };
  if (runsModel(values, chart) && values.workspace_of) hire.workspace_of = values.workspace_of;
  const hired = { handle: set.handle ?? set.name };
  return { changes: [hire, ...reportingChanges(chart, hired, values.manager)] };
}

export function HireForm({ chart, onClose }) {
  const models = [...(chart.runs ? [["", "The company's default"]] : []), ...modelOptions(chart)];
  const owners = chart.seats.filter((one) => one.own_repo);
  const repositories = owners.map(({ handle, name }) => [handle, `The same as ${name}`]);
  const first = { kind: "agent", unit: "[]", workspace_of: owners[0]?.handle };
  const fields = ({ values, values: { kind, unit } }) => html`
    <div class="pairs">
      <${Text} name="name" label="Name" placeholder="Researcher" required />
      <${SelectField} name="kind" label="Kind" options=${[["agent", "Agent"], ["human", "Person"]]} />
    </div>
    <${Text} name="goal" label="Goal" rows="2" />
    <${Place} chart=${chart} manager=${kind === "agent" ? firstManager(chart, JSON.parse(unit)) : null} />
    ${runsModel(values, chart) && repositories.length > 0 &&
    html`<${SelectField} name="workspace_of" label="Repository"
      options=${[...repositories, ["", "That of its unit or the company, if any"]]} />`}
    <div class="pairs">
      <${Text} name="handle" label="Handle" placeholder="Made from the name" />
      ${kind === "agent" && models.length > 0 &&
      html`<${SelectField} name="model" label="Model" options=${models} />`}
    </div>
    ${kind === "agent" && html`<${Budget} form=${BLANK} />`}`;
  return html`<${ChangeDialog} title="Hire" chart=${chart} valuesOf=${() => first} edit=${hireOf}
    done="Hired" onClose=${onClose}>${fields}<//>`;
}

function AgentFields({ chart, seat, form }) {
  const system = (seat.own_handler || seat.runs === "agent") && SYSTEM_KEYS[seat.runs];
  const servers = seat.tools.filter((one) => one.switchable);
  return html`<${Text} form=${form} name="backstory" label="Background" rows="2" />
    ${system && html`<${Text} form=${form} name=${system} label="Instructions" rows="4" />`}
    ${seat.runs === "agent" &&
    html`<div class="pairs">
      <${SelectField} name="model" label="Model" options=${modelOptions(chart)} />
      <${SelectField} name="fallback" label="If it is unavailable"
        options=${[["", "Wait"], ...modelOptions(chart)]} />
    </div>`}
    ${servers.length > 0 &&
    html`<fieldset class="actions"><legend>Tools</legend>
      ${servers.map(({ name }) => html`<${CheckField} name="tools.${name}" label=${name} />`)}
    </fieldset>`}
    <${Budget} form=${form} /><${Schedules} form=${form} />`;
}

function valuesOfSeat(chart, seat) {
  const switches = seat.tools.filter((one) => one.switchable);
  return {
    ...textsOf(formOf(seat, chart), SEAT_KEYS),
    ...Object.fromEntries(switches.map(({ name, on }) => [`tools.${name}`, on || ""])),
    unit: JSON.stringify(seat.unit),
    manager: managerOf(chart, seat)?.handle ?? NO_MANAGER,
    model: seat.models[0] ?? "",
    fallback: seat.models[1] ?? "",
    schedules: seat.form.values.schedules ?? [],
  };
}

function seatChanges(values, was, chart, seat) {
  const set = { ...changedTexts(values, was, SEAT_KEYS), ...changedSchedules(values, was) };
  if (values.model !== was.model || values.fallback !== was.fallback) {
    const models = [values.model, values.fallback, ...seat.models.slice(2)];
    set["handler.agent.models"] = [...new Set(models.filter(Boolean))];
  }
  for (const key of Object.keys(was).filter((one) => one.startsWith("tools."))) {
    if (values[key] !== was[key]) set[key] = values[key] ? null : "none";
  }
  const move = values.unit === was.unit ? [] : [{ seat: seat.handle, unit: JSON.parse(values.unit) }];
  const lines = reportingChanges(chart, seat, values.manager);
  return { changes: [...lines, ...move, ...nonEmpty([{ seat: seat.handle, set }])] };
}

function Removal({ change, ...dialog }) {
  return html`<${ChangeDialog} draft="remove ${JSON.stringify(change)}" done="Removed" ...${dialog}
    edit=${() => ({ changes: [{ op: "remove", ...change }] })} />`;
}

export function SeatForm({ chart, seat, onClose }) {
  const [removes, setRemoves] = useState(false);
  if (removes) {
    return html`<${Removal} title="Remove ${seat.name}" chart=${chart} change=${{ seat: seat.handle }}
      onDone=${() => navigate(href("team"))} onClose=${onClose} />`;
  }
  const form = formOf(seat, chart);
  return html`<${ChangeDialog} title="Edit ${seat.name}" draft="seat ${seat.handle}" chart=${chart}
    valuesOf=${(now) => valuesOfSeat(now, seatIn(now, seat))} done="Saved" onClose=${onClose}
    edit=${(values, was, now) => seatChanges(values, was, now, seatIn(now, seat))}>
    <${Text} form=${form} name="name" label="Name" required />
    <${Text} form=${form} name="goal" label="Goal" rows="2" />
    <${Place} chart=${chart} seat=${seat} />
    <${Text} form=${form} name="responsibilities" label="Responsibilities" rows="2"
      placeholder="One on each line" />
    ${seat.kind === "agent" && html`<${AgentFields} chart=${chart} seat=${seat} form=${form} />`}
    <button type="button" class="link" onClick=${() => setRemoves(true)}>
      Remove from the company
    </button>
  <//>`;
}

/** Without `unit`, it adds one. */
export function UnitForm({ chart, unit, onClose }) {
  const [removes, setRemoves] = useState(false);
  function valuesOf(now) {
    const { form, lead } = unit ? unitIn(now, unit.path) : { form: BLANK, lead: "" };
    return { ...textsOf(form, UNIT_KEYS), lead, in: "[]", schedules: form.values.schedules ?? [] };
  }
  function edit(values, was) {
    const leads = values.lead !== was.lead && { lead: values.lead };
    const set = { ...changedTexts(values, was, UNIT_KEYS), ...leads, ...changedSchedules(values, was) };
    const where = unit ? { unit: unit.path } : { op: "add_unit", unit: JSON.parse(values.in) };
    return { changes: nonEmpty([{ ...where, set }]) };
  }
  const [form, name] = [unit?.form ?? BLANK, unit?.path.at(-1)];
  if (removes) {
    return html`<${Removal} title="Remove ${name}" chart=${chart} change=${{ unit: unit.path }}
      onClose=${onClose} />`;
  }
  return html`<${ChangeDialog} title=${unit ? `Edit ${name}` : "New unit"} chart=${chart}
    draft="unit ${JSON.stringify(unit?.path ?? [])}" valuesOf=${valuesOf} edit=${edit} done="Saved"
    onClose=${onClose}>
    <div class="pairs">
      <${Text} form=${form} name="name" label="Name" required />
      <${PickField} name="lead" label="Lead"
        options=${[["", "No lead"], ...seatOptions(chart.seats)]} />
    </div>
    ${!unit && html`<${SelectField} name="in" label="Part of" options=${unitOptions(chart)} />`}
    <${Text} form=${form} name="purpose" label="Purpose" rows="2" />
    <${Text} form=${form} name="goals" label="Goals" rows="2" placeholder="One on each line" />
    <${Budget} form=${form} /><${Schedules} form=${form} />
    ${unit && html`<button type="button" class="link" onClick=${() => setRemoves(true)}>
      Remove this unit
    </button>`}
  <//>`;
}

export function CompanyForm({ chart, onClose }) {
  const { name, form, runs } = chart;
  const edit = (values, was) =>
    ({ changes: nonEmpty([{ set: changedTexts(values, was, COMPANY_KEYS) }]) });
  return html`<${ChangeDialog} title="Edit ${name}" draft="company" chart=${chart} edit=${edit}
    valuesOf=${(now) => textsOf(now.form, COMPANY_KEYS)} done="Saved" onClose=${onClose}>
    <${Text} form=${form} name="mission" label="Mission" rows="2" />
    <${Text} form=${form} name="vision" label="Vision" rows="2" />
    <${Text} form=${form} name="policies" label="Policies" rows="3" placeholder="One on each line" />
    ${SYSTEM_KEYS[runs] &&
    html`<${Text} form=${form} name=${SYSTEM_KEYS[runs]} label="Instructions" rows="3"
      hint="For the agents that have no model or instructions of their own." />`}
    <${Budget} form=${form} />
  <//>`;
}

/** The seat's own budget, and those of its units and the company, which may be what holds it.
 *  Without a `seat`, those of `unit`, which is a path, and of all around it. */
function budgetLevels(chart, seat, unit) {
  const level = (title, form, where) => ({ title, form, where, prefix: JSON.stringify(where) });
  const around = chart.units.filter(({ path }) => same(path, unit.slice(0, path.length)));
  const outer = [
    ...around.toReversed().map(({ path, form }) => level(path.at(-1), form, { unit: path })),
    level(chart.name, chart.form, {}),
  ];
  const own = seat && level(seat.name, seatIn(chart, seat).form, { seat: seat.handle });
  return own ? [own, ...outer] : outer;
}

export function BudgetForm({ chart, seat, unit = seat?.unit ?? [], onClose }) {
  const levelsOf = (now) => budgetLevels(now, seat, unit);
  const isShown = ({ form, where }) =>
    where.seat || BUDGET_KEYS.some((key) => form.values[key] || form.locked.includes(key));
  const shown = levelsOf(chart).filter(isShown);
  const valuesOf = (now) =>
    Object.assign({}, ...levelsOf(now).map(({ form, prefix }) => textsOf(form, BUDGET_KEYS, prefix)));
  function edit(values, was, now) {
    const change = ({ where, prefix }) =>
      ({ ...where, set: changedTexts(values, was, BUDGET_KEYS, prefix) });
    return { changes: nonEmpty(levelsOf(now).map(change)) };
  }
  return html`<${ChangeDialog} title="Budget of ${shown[0]?.title}" draft="budget ${shown[0]?.prefix}"
    chart=${chart} valuesOf=${valuesOf} edit=${edit} done="The budget is changed" onClose=${onClose}>
    ${shown.length > 1 && html`<p class="muted">A request must fit all of these limits.</p>`}
    ${shown.map((level) => html`<${Budget} ...${level} />`)}
  <//>`;
}
