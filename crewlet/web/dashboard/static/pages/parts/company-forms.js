// The forms that change the company file. An input is named by its key, and only changes are sent.

import { CheckField, IconButton, SelectField, TextField } from "../../components.js";
import { html, useState } from "../../lib.js";
import { href, navigate } from "../../router.js";
import { ChangeDialog, samePath } from "./company.js";

const LISTS = ["responsibilities", "goals", "policies"];
const PERIODS = { day: "Per day", week: "Per week", month: "Per month" };
const SYSTEM_KEYS = {
  agent: "handler.agent.system",
  openai: "handler.openai.system",
  program: "handler.system",
};
const BLANK = { values: {}, locked: [] };

/** Keep the first value, so that a refresh of the page does not count as a change in the form. */
const useFirst = (value) => useState(value)[0];

function textOf(form, key) {
  const value = form.values[key] ?? "";
  return (Array.isArray(value) ? value.join("\n") : value).trim();
}

function Text({ form, name, prefix = "", hint, ...rest }) {
  const locked = form.locked.includes(name);
  return html`<${TextField} name=${prefix + name} initial=${textOf(form, name)} disabled=${locked}
    hint=${locked ? "This uses a variable, so it is changed in the file." : hint} ...${rest} />`;
}

/** The changed values of the `Text` fields with these keys. */
function changedTexts(values, form, keys, prefix = "") {
  const set = {};
  for (const key of keys.filter((one) => values.has(prefix + one))) {
    const text = values.get(prefix + key).replaceAll("\r\n", "\n").trim();
    if (text === textOf(form, key)) continue;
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

function Schedules({ form }) {
  const stored = form.values.schedules ?? [];
  const [rows, setRows] = useState(stored.map((_, index) => index));
  if (form.locked.includes("schedules")) return null;
  const add = () => setRows([...rows, Math.max(stored.length - 1, ...rows) + 1]);
  const row = (at) => html`<div class="schedule" key=${at}>
    <input type="hidden" name="schedule" value=${at} />
    <${TextField} name="schedule.${at}.name" label="Schedule" initial=${stored[at]?.name} required />
    <${TextField} name="schedule.${at}.cron" label="When (cron)" required
      initial=${stored[at]?.cron ?? "0 9 * * MON-FRI"} />
    <${IconButton} icon="trash" label="Remove schedule"
      onClick=${() => setRows(rows.filter((one) => one !== at))} />
    <${TextField} name="schedule.${at}.text" label="Task" initial=${stored[at]?.text} rows="2"
      required />
  </div>`;
  return html`${rows.map(row)}
    <button type="button" class="link" onClick=${add}>Add a schedule</button>`;
}

function changedSchedules(values, form) {
  const stored = form.values.schedules ?? [];
  const schedules = values.getAll("schedule").map((at) => {
    const typed = (key) => values.get(`schedule.${at}.${key}`).replaceAll("\r\n", "\n");
    return { ...stored[at], name: typed("name"), cron: typed("cron"), text: typed("text") };
  });
  const texts = (list) => list.map(({ name, cron, text }) => [name, cron, text]);
  return samePath(texts(stored), texts(schedules)) ? {} : { schedules };
}

const unitOptions = (chart) => [
  ["[]", chart.name],
  ...chart.units.map(({ path }) => [JSON.stringify(path), path.join(" / ")]),
];
const seatOptions = (seats) => seats.map(({ handle, name }) => [handle, name]);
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
  if (chart.units.some(({ path, lead }) => lead && samePath(path, unit))) return null;
  const agents = chart.seats.filter((one) => one.kind === "agent");
  const isTop = (one) => !agents.some(({ handle }) => one.reports_to.includes(handle));
  const tops = agents.filter((one) => one.manages.length && isTop(one));
  return tops.length === 1 ? tops[0] : null;
}

function Place({ chart, seat, unit, manager = seat && managerOf(chart, seat), onUnit }) {
  const none = chart.units.some(({ lead }) => lead) ? "The unit's lead" : "No manager";
  const others = seatOptions(chart.seats.filter((one) => one !== seat));
  return html`<div class="pairs">
    <${SelectField} name="unit" label="Unit" options=${unitOptions(chart)}
      initial=${JSON.stringify(unit)}
      onChange=${(event) => onUnit?.(JSON.parse(event.target.value))} />
    <${SelectField} key=${manager?.handle} name="manager" label="Reports to"
      options=${[["", none], ...others]} initial=${manager?.handle ?? ""} />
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

export function HireForm({ chart: current, unit = [], onClose }) {
  const chart = useFirst(current);
  const [kind, setKind] = useState("agent");
  const [chosenUnit, setChosenUnit] = useState(unit);
  const models = [...(chart.runs ? [["", "The company's default"]] : []), ...modelOptions(chart)];
  const owners = chart.seats.filter((one) => one.own_repo);
  const repositories = owners.map(({ handle, name }) => [handle, `The same as ${name}`]);
  function edit(values) {
    const set = changedTexts(values, BLANK, [...ROLE_KEYS, "handle"]);
    if (kind === "human") set.kind = kind;
    if (values.get("model")) set["handler.agent.models"] = [values.get("model")];
    const hired = { handle: set.handle ?? set.name };
    const hire = { op: "hire", unit: JSON.parse(values.get("unit")), set };
    if (values.get("workspace_of")) hire.workspace_of = values.get("workspace_of");
    return { changes: [hire, ...reportingChanges(chart, hired, values.get("manager"))] };
  }
  return html`<${ChangeDialog} title="Hire" edit=${edit} done="Hired" onClose=${onClose}>
    <div class="pairs">
      <${Text} form=${BLANK} name="name" label="Name" placeholder="Researcher" required />
      <${SelectField} label="Kind" options=${[["agent", "Agent"], ["human", "Person"]]}
        initial="agent" onChange=${(event) => setKind(event.target.value)} />
    </div>
    <${Text} form=${BLANK} name="goal" label="Goal" rows="2" />
    <${Place} chart=${chart} unit=${unit} onUnit=${setChosenUnit}
      manager=${kind === "agent" ? firstManager(chart, chosenUnit) : null} />
    ${kind === "agent" && repositories.length > 0 &&
    html`<${SelectField} name="workspace_of" label="Repository" initial=${repositories[0][0]}
      options=${[...repositories, ["", "That of its unit or the company, if any"]]} />`}
    <div class="pairs">
      <${Text} form=${BLANK} name="handle" label="Handle" placeholder="Made from the name" />
      ${kind === "agent" && models.length > 0 &&
      html`<${SelectField} name="model" label="Model" options=${models} initial=${models[0][0]} />`}
    </div>
    ${kind === "agent" && html`<${Budget} form=${BLANK} />`}
  <//>`;
}

function AgentFields({ chart, seat, form }) {
  const system = (seat.own_handler || seat.runs === "agent") && SYSTEM_KEYS[seat.runs];
  const servers = seat.tools.filter((one) => one.switchable);
  return html`<${Text} form=${form} name="backstory" label="Background" rows="2" />
    ${system && html`<${Text} form=${form} name=${system} label="Instructions" rows="4" />`}
    ${seat.runs === "agent" &&
    html`<div class="pairs">
      <${SelectField} name="model" label="Model" options=${modelOptions(chart)}
        initial=${seat.models[0]} />
      <${SelectField} name="fallback" label="If it is unavailable" initial=${seat.models[1] ?? ""}
        options=${[["", "Wait"], ...modelOptions(chart)]} />
    </div>`}
    ${servers.length > 0 &&
    html`<fieldset class="actions"><legend>Tools</legend>
      ${servers.map(({ name, on }) =>
        html`<${CheckField} name="tools.${name}" label=${name} initial=${on} />`)}
    </fieldset>`}
    <${Budget} form=${form} /><${Schedules} form=${form} />`;
}

function agentChanges(values, seat, form) {
  const set = changedSchedules(values, form);
  const models = [values.get("model"), values.get("fallback")].filter(Boolean);
  if (models.length && !samePath(models, seat.models.slice(0, 2))) {
    set["handler.agent.models"] = [...new Set([...models, ...seat.models.slice(2)])];
  }
  for (const { name, on, switchable } of seat.tools) {
    if (switchable && values.has(`tools.${name}`) !== on) set[`tools.${name}`] = on ? "none" : null;
  }
  return set;
}

function Removal({ title, change, onDone, onClose }) {
  return html`<${ChangeDialog} title=${title} done="Removed" onDone=${onDone} onClose=${onClose}
    edit=${() => ({ changes: [{ op: "remove", ...change }] })} />`;
}

export function SeatForm(props) {
  const { chart, seat, onClose } = useFirst(props);
  const [removes, setRemoves] = useState(false);
  const form = formOf(seat, chart);
  function edit(values) {
    const texts = changedTexts(values, form, [...ROLE_KEYS, ...Object.values(SYSTEM_KEYS)]);
    const set = { ...texts, ...(seat.kind === "agent" && agentChanges(values, seat, form)) };
    const unit = JSON.parse(values.get("unit"));
    const move = samePath(unit, seat.unit) ? [] : [{ seat: seat.handle, unit }];
    const lines = reportingChanges(chart, seat, values.get("manager"));
    return { changes: [...lines, ...move, ...nonEmpty([{ seat: seat.handle, set }])] };
  }
  if (removes) {
    return html`<${Removal} title="Remove ${seat.name}" change=${{ seat: seat.handle }}
      onDone=${() => navigate(href("team"))} onClose=${onClose} />`;
  }
  return html`<${ChangeDialog} title="Edit ${seat.name}" edit=${edit} done="Saved"
    onClose=${onClose}>
    <${Text} form=${form} name="name" label="Name" required />
    <${Text} form=${form} name="goal" label="Goal" rows="2" />
    <${Place} chart=${chart} seat=${seat} unit=${seat.unit} />
    <${Text} form=${form} name="responsibilities" label="Responsibilities" rows="2"
      placeholder="One on each line" />
    ${seat.kind === "agent" && html`<${AgentFields} chart=${chart} seat=${seat} form=${form} />`}
    <button type="button" class="link" onClick=${() => setRemoves(true)}>
      Remove from the company
    </button>
  <//>`;
}

/** Without `unit`, it adds one. */
export function UnitForm(props) {
  const { chart, unit, onClose } = useFirst(props);
  const [removes, setRemoves] = useState(false);
  const [form, lead] = [unit?.form ?? BLANK, unit?.lead ?? ""];
  function edit(values) {
    const texts = changedTexts(values, form, ["name", "purpose", "goals", ...BUDGET_KEYS]);
    const leads = values.get("lead") !== lead && { lead: values.get("lead") };
    const set = { ...texts, ...leads, ...changedSchedules(values, form) };
    const where = unit ? { unit: unit.path } : { op: "add_unit", unit: JSON.parse(values.get("in")) };
    return { changes: nonEmpty([{ ...where, set }]) };
  }
  const name = unit?.path.at(-1);
  if (removes) {
    return html`<${Removal} title="Remove ${name}" change=${{ unit: unit.path }}
      onClose=${onClose} />`;
  }
  return html`<${ChangeDialog} title=${unit ? `Edit ${name}` : "New unit"} edit=${edit} done="Saved"
    onClose=${onClose}>
    <div class="pairs">
      <${Text} form=${form} name="name" label="Name" required />
      <${SelectField} name="lead" label="Lead" initial=${lead}
        options=${[["", "No lead"], ...seatOptions(chart.seats)]} />
    </div>
    ${!unit &&
    html`<${SelectField} name="in" label="Part of" options=${unitOptions(chart)} initial="[]" />`}
    <${Text} form=${form} name="purpose" label="Purpose" rows="2" />
    <${Text} form=${form} name="goals" label="Goals" rows="2" placeholder="One on each line" />
    <${Budget} form=${form} /><${Schedules} form=${form} />
    ${unit && html`<button type="button" class="link" onClick=${() => setRemoves(true)}>
      Remove this unit
    </button>`}
  <//>`;
}

export function CompanyForm(props) {
  const { chart: { name, form, runs }, onClose } = useFirst(props);
  const keys = ["mission", "vision", "policies", ...BUDGET_KEYS, ...Object.values(SYSTEM_KEYS)];
  const edit = (values) => ({ changes: nonEmpty([{ set: changedTexts(values, form, keys) }]) });
  return html`<${ChangeDialog} title="Edit ${name}" edit=${edit} done="Saved" onClose=${onClose}>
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
export function BudgetForm(props) {
  const { chart, seat, unit = seat?.unit ?? [], onClose } = useFirst(props);
  const around = chart.units.filter(({ path }) => samePath(path, unit.slice(0, path.length)));
  const outer = [
    ...around.toReversed().map(({ path, form }) => [path.at(-1), form, { unit: path }]),
    [chart.name, chart.form, {}],
  ].filter(([, form]) => BUDGET_KEYS.some((key) => form.values[key] || form.locked.includes(key)));
  const levels = seat ? [[seat.name, seat.form, { seat: seat.handle }], ...outer] : outer;
  const changeOf = (values) => ([, form, where], at) =>
    ({ ...where, set: changedTexts(values, form, BUDGET_KEYS, `${at}.`) });
  return html`<${ChangeDialog} title="Budget of ${levels[0]?.[0]}" done="The budget is changed"
    edit=${(values) => ({ changes: nonEmpty(levels.map(changeOf(values))) })} onClose=${onClose}>
    ${levels.length > 1 && html`<p class="muted">A request must fit all of these limits.</p>`}
    ${levels.map(([title, form], at) =>
      html`<${Budget} form=${form} title=${title} prefix="${at}." />`)}
  <//>`;
}
