// Adds, changes and removes one schedule of the company file.

import { PickField, TextField } from "../../components.js";
import { html } from "../../lib.js";
import { WEEKDAYS, seatOptions } from "../team/company-forms.js";
import { ChangeDialog } from "../team/company.js";

const FIELDS = ["name", "cron", "text"];

const isFree = ({ form }) => !form.locked.includes("schedules");
const schedulesOf = (owner) => owner?.form.values.schedules ?? [];

// An error of the whole schedule, such as a duplicate, stands below the last field.
const fieldOf = (key) => /\b(name|cron)$/.exec(key)?.[1] ?? "text";

/** The role or the unit that has the schedules of this `scope`, such as `role dev`. */
function ownerOf(chart, scope) {
  return chart.seats.find(({ handle }) => scope === `role ${handle}`) ??
    chart.units.find(({ path }) => scope === `unit ${path.join("/")}`);
}

/** The schedule of a row of /schedules as the file has it, if a browser may change it. */
export function writtenOf(chart, { scope, name }) {
  const owner = ownerOf(chart, scope);
  return owner && isFree(owner) ? schedulesOf(owner).find((one) => one.name === name) : undefined;
}

/** The change that gives a scope the schedules `edit(those that it has)`. */
function changeOf(chart, scope, edit) {
  const owner = ownerOf(chart, scope);
  if (!owner) throw new Error("Its agent or unit was removed meanwhile.");
  const where = owner.handle ? { seat: owner.handle } : { unit: owner.path };
  return { changes: [{ ...where, set: { schedules: edit(schedulesOf(owner)) } }] };
}

/** Edit and Remove find a schedule by its name, so a second one with that name would be changed too. */
function checkName(name, others) {
  if (others.every((one) => one.name !== name)) return name;
  throw Object.assign(new Error("Another schedule has this name."), { details: { field: "name" } });
}

function Fields({ chart }) {
  return html`<${TextField} name="name" label="Name" required />
    <${TextField} name="cron" label="When (cron)" required
      hint="Minute, hour, day, month and weekday, in the time zone ${chart.timezone}. \`${WEEKDAYS}\` is 09:00 on weekdays." />
    <${TextField} name="text" label="Message" rows=${3} required />`;
}

export function AddSchedule({ chart, onClose }) {
  const agents = chart.seats.filter((seat) => seat.kind === "agent" && isFree(seat));
  const edit = ({ seat, name, cron, text }, _was, now) =>
    changeOf(now, `role ${seat}`, (all) => [...all, { name: checkName(name.trim(), all), cron, text }]);
  return html`<${ChangeDialog} title="Add a schedule" chart=${chart} edit=${edit} done="Added"
    valuesOf=${() => ({ cron: WEEKDAYS })} fieldOf=${fieldOf} onClose=${onClose}>
    <${PickField} name="seat" label="Agent" options=${seatOptions(agents)} /><${Fields} chart=${chart} />
  <//>`;
}

/** Its other keys, such as its time zone, stay as they are. */
export function EditSchedule({ chart, row, onClose }) {
  function valuesOf(now) {
    const written = writtenOf(now, row);
    return Object.fromEntries(FIELDS.map((field) => [field, written?.[field] ?? row.written[field]]));
  }
  function edit({ name, cron, text }, _was, now) {
    const written = writtenOf(now, row);
    if (!written) throw new Error("This schedule was removed or renamed meanwhile. Add it again to keep your text.");
    const others = schedulesOf(ownerOf(now, row.scope)).filter((one) => one !== written);
    const changed = { ...written, name: checkName(name.trim(), others), cron, text };
    return changeOf(now, row.scope, (all) => all.map((one) => (one === written ? changed : one)));
  }
  return html`<${ChangeDialog} title="Edit the schedule ${row.name}" draft="schedule ${row.scope} ${row.name}"
    chart=${chart} valuesOf=${valuesOf} edit=${edit} done="Saved" fieldOf=${fieldOf} onClose=${onClose}>
    <${Fields} chart=${{ timezone: row.zone }} />
  <//>`;
}

export function RemoveSchedule({ chart, row, onClose }) {
  const edit = (_values, _was, now) => changeOf(now, row.scope, (all) => all.filter(({ name }) => name !== row.name));
  return html`<${ChangeDialog} title="Remove the schedule ${row.name}" draft="remove schedule ${row.scope} ${row.name}"
    chart=${chart} edit=${edit} done="Removed" onClose=${onClose} />`;
}
