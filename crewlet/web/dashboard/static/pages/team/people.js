// The people who may log in, their tokens, and the history of changes to them.

import { get, session, useGet } from "../../api.js";
import { Badge, CheckField, Confirm, Dialog, Empty, Filters, IconButton } from "../../components.js";
import { Loaded, Page, Person, PickField, SelectField, Table, Tabs, TextField } from "../../components.js";
import { Prose, ShownField, TextFilter, Time, notify, notifyFailure, useShown } from "../../components.js";
import { readLatest, readRows, useReading } from "../../domains.js";
import { html, useState } from "../../lib.js";
import { same } from "../../merge.js";
import { nameOf, roster } from "../../roster.js";
import { outdated, write } from "../../writes.js";

const MOST_PEOPLE = 10_000;
const TRAIL_STEP = 200;
const ROLES = [
  ["viewer", "Viewer: reads"],
  ["operator", "Operator: also acts"],
  ["admin", "Admin: also changes people, and answers every request"],
];
const ACTS = {
  add: "Added",
  adopt: "Added for a person of the team",
  join: "Joined by signing in",
  link: "Signed in for the first time",
  set: "Changed",
  remove: "Removed",
  "end-all": "Logged out everywhere",
};
const KINDS = { token: "Token", session: "Browser", link: "Login link" };

const capital = (word = "") => word.charAt(0).toUpperCase() + word.slice(1);
const pathOf = (login) => `/iam/people/${encodeURIComponent(login)}`;

/** Shows a value that cannot be read again. */
function Secret({ title, label, value, hint, warnings = [], onClose }) {
  const copy = () =>
    navigator.clipboard.writeText(value).then(
      () => notify("Copied."),
      () => notify("The browser did not allow copying. Select the text instead.", "bad"),
    );
  return html`<${Dialog} title=${title} onClose=${onClose}>
    <div class="stack">
      <${ShownField} label=${label} value=${value} hint=${hint} />
      ${warnings.map((text) => html`<p class="banner" role="status">${text}</p>`)}
      <div class="actions">
        ${navigator.clipboard &&
        html`<button type="button" class="primary" onClick=${copy}>Copy</button>`}
        <button type="button" onClick=${onClose}>Close</button>
      </div>
    </div>
  <//>`;
}

async function invite(writing, open, args) {
  const { rows: [{ url, warnings }] } = await writing("POST", "/iam/invitations", args);
  const hint = `It is for ${args.person} alone, and works once, within a day.`;
  open(Secret, { title: `Login link for ${args.person}`, label: "Link", value: url, hint, warnings });
}

function InviteForm({ open, onClose }) {
  const warning = useGet("/company").data?.rows[0].restart_warning;
  const run = ({ name, login, role, email }, form) =>
    invite(form.write, open, { person: login.trim(), name, role, email });
  return html`<${Confirm} title="Invite a person" label="Invite" initial=${{ role: "operator" }}
    run=${run} onClose=${onClose}>
    <${TextField} label="Name" name="name" required maxlength="200" />
    <${TextField} label="Login" name="login" required maxlength="63" autocapitalize="off"
      hint="Lower-case letters, digits and hyphens. Others mention them by it." />
    <${SelectField} label="Role" name="role" options=${ROLES}
      hint="Operators and admins become members of the team." />
    <${TextField} label="E-mail address" name="email" inputmode="email"
      hint="Their first sign-in finds them by it. No mail is sent." />
    ${warning && html`<p class="banner warn" role="status"><${Prose} text=${warning} /></p>`}
  <//>`;
}

/** A notice with warnings stays until it is dismissed. */
function confirmed(text, { warnings = [] }) {
  notify([text, ...warnings].join(" "), warnings.length > 0 ? "bad" : "good");
}

const valuesOf = ({ role, seat, email, state }) =>
  ({ role, seat, email, active: state === "active" || "" });

function PersonForm({ person, people, onClose }) {
  const taken = new Set(people.map(({ seat }) => seat));
  const humans = [...roster.use().values()].filter(({ kind }) => kind === "human");
  const free = humans.map(({ handle }) => handle).filter((handle) => !taken.has(handle));
  const seats = [person.seat, ...free].filter(Boolean).map((handle) => [handle, nameOf(handle)]);
  const reread = async () => ({ values: valuesOf(await readLatest(pathOf(person.login))) });
  async function run({ role, seat, email, active, unlink }, form) {
    // A person has no version, so the values stand in for one. Only what was edited is sent.
    if (!same((await reread()).values, form.was)) throw outdated();
    const edited = Object.entries({ role, seat, email }).filter(([key, to]) => to !== form.was[key]);
    if (active !== form.was.active) edited.push(["disabled", !active]);
    if (unlink) edited.push(["unlink", true]);
    const reply = await form.write("PATCH", pathOf(person.login), Object.fromEntries(edited));
    confirmed(`Saved ${person.login}.`, reply);
  }
  return html`<${Confirm} title="Edit ${person.login}" draft="person ${person.id}" label="Save"
    initial=${valuesOf(person)} reread=${reread} run=${run} onClose=${onClose}>
    <${SelectField} label="Role" name="role" options=${ROLES} />
    <${PickField} label="Seat" name="seat" options=${[["", "None"], ...seats]}
      hint="They comment, take work and approve as this member." />
    <${TextField} label="E-mail address" name="email" inputmode="email"
      hint="Their first sign-in finds them by it." />
    <${CheckField} label="May log in" name="active" />
    ${person.subject &&
    html`<${CheckField} label="Forget the account that they signed in with" name="unlink" />`}
  <//>`;
}

function Ending({ person, removes, onClose }) {
  const { login } = person;
  const shown = useShown(pathOf(login), readLatest, ({ id, role, seat }) => [id, role, seat].join(), person);
  async function run(_values, form) {
    await shown.check(form, ({ role, seat }) =>
      `Nothing was done: ${login} has changed meanwhile, and is now ${role}${seat ? ` as ${nameOf(seat)}` : ""}.`);
    if (removes) return confirmed(`Removed ${login}.`, await form.write("DELETE", pathOf(login)));
    const reply = await form.write("POST", "/iam/end-all", { login });
    return confirmed(`Logged ${login} out everywhere.`, reply);
  }
  return html`<${Confirm} title=${removes ? `Remove ${login}` : `Log ${login} out everywhere`}
    label=${removes ? "Remove" : "Log out"} danger run=${run} onClose=${onClose}>
    <p>All their tokens, sessions and login links end for good.
      ${removes ? " What they wrote stays." : " They can log in again."}</p>
  <//>`;
}

function People({ people, query, open }) {
  const { role, login: own } = session.use();
  const wanted = (query.text ?? "").toLowerCase();
  const rows = people.filter((one) => `${one.login} ${one.seat} ${one.email}`.includes(wanted));
  const actions = (person) => html`<div class="actions">
    <${IconButton} icon="pencil" label="Edit ${person.login}"
      onClick=${() => open(PersonForm, { person, people })} />
    ${person.state === "active" &&
    html`<${IconButton} icon="link" label="Login link for ${person.login}"
        onClick=${() => invite(write, open, { person: person.login }).catch(notifyFailure)} />
      <${IconButton} icon="log-out" label="Log ${person.login} out everywhere"
        onClick=${() => open(Ending, { person })} />`}
    <${IconButton} icon="trash" label="Remove ${person.login}"
      onClick=${() => open(Ending, { person, removes: true })} />
  </div>`;
  const who = ({ login, state }) => html`<bdi>${login}</bdi>
    ${login === own && html` <${Badge}>You<//>`}
    ${state !== "active" && html` <${Badge} tone="warn">Disabled<//>`}`;
  const columns = [
    { title: "Login", cell: who },
    { title: "Role", cell: (one) => capital(one.role), width: "7rem" },
    { title: "Seat", cell: ({ seat }) => seat && html`<${Person} handle=${seat} />` },
    (role === "admin" || people.some((one) => one.email)) &&
      { title: "E-mail address", cell: ({ email }) => html`<bdi>${email}</bdi>`, minor: true },
    role === "admin" && { title: html`<span class="unseen">Actions</span>`, cell: actions, width: "11rem" },
  ];
  const hasAdmin = people.some((one) => one.role === "admin");
  return html`${!hasAdmin &&
    html`<p class="banner" role="status">No person is an admin yet. On the machine of a node,
      run <code>crewlet iam ${own ? `set ${own}` : "add LOGIN"} --role admin</code>.</p>`}
    ${(people.length > 10 || wanted) &&
    html`<${Filters}><${TextFilter} name="text" label="Find a person" /><//>`}
    <${Table} label="People" columns=${columns} rows=${rows} rowKey=${({ id }) => id}
      empty=${wanted ? "No person matches." : "There are no people yet."} />`;
}

function TokenForm({ open, onClose }) {
  const own = ROLES.findIndex(([role]) => role === session.get().role);
  async function run({ name, role, days }, form) {
    const { rows } = await form.write("POST", "/iam/tokens", { name, role, days: Number(days) });
    const hint = "Copy it now: it cannot be shown again. Send it as a bearer token.";
    open(Secret, { title: `Token ${name}`, label: "Token", value: rows[0].token, hint });
  }
  return html`<${Confirm} title="New token" label="Create" run=${run}
    initial=${{ role: "viewer", days: "90" }} onClose=${onClose}>
    <${TextField} label="Name" name="name" required maxlength="63" autocapitalize="off"
      hint="A program or an assistant acts with it in your name." />
    <${SelectField} label="Role" name="role" options=${ROLES.slice(0, own + 1)} />
    <${TextField} label="Valid for (days)" name="days" type="number" min="1" max="3650" required />
  <//>`;
}

async function tokenCalled(name) {
  return (await get("/iam/tokens")).rows.find((one) => one.name === name) ?? {};
}

function Revoke({ token, onClose }) {
  const { name } = token;
  const shown = useShown(name, tokenCalled, (one) => one.created_at, token);
  async function run(_values, form) {
    await shown.check(form, ({ created_by: by }) =>
      by ? `Not revoked: ${by} has made a new token with this name. Revoke that one?` : "It is revoked already.");
    await form.write("DELETE", `/iam/tokens/${encodeURIComponent(name)}`);
    notify(`Revoked ${name}.`);
  }
  return html`<${Confirm} title="Revoke ${name}" label="Revoke" danger run=${run}
    onClose=${onClose}><p>It stops working on every node at once.</p><//>`;
}

function Tokens({ open }) {
  const named = ({ name, state }) =>
    html`<bdi>${name}</bdi> ${state !== "valid" && html`<${Badge} tone="warn">${capital(state)}<//>`}`;
  const revoke = (token) =>
    html`<${IconButton} icon="trash" label="Revoke ${token.name}" onClick=${() => open(Revoke, { token })} />`;
  const columns = [
    { title: "Name", cell: named },
    { title: "Kind", cell: ({ kind }) => KINDS[kind], width: "7rem" },
    { title: "Person", cell: ({ person }) => person || "None" },
    { title: "Role", cell: ({ role }) => capital(role), width: "7rem", minor: true },
    { title: "Expires", cell: (one) => html`<${Time} at=${one.expires_at} />`, minor: true },
    { title: html`<span class="unseen">Actions</span>`, cell: revoke, width: "4rem" },
  ];
  return html`<${Loaded} of=${useGet("/iam/tokens", null, { every: 10 })}>
    ${({ rows }) => html`<${Table} label="Tokens and sessions" columns=${columns} rows=${rows}
      rowKey=${({ name }) => name} empty="There are no tokens or sessions." />`}
  <//>`;
}

function Trail() {
  const [count, setCount] = useState(TRAIL_STEP);
  const load = (read) => readRows(read, "/iam/trail", {}, { field: "entries", count, cursor: "before" });
  const changes = (entry) =>
    Object.entries(entry.changes)
      .map(([name, value]) => `${name === "subject" ? "account" : name}: ${value || "none"}`)
      .join(", ");
  const columns = [
    { title: "When", cell: ({ at }) => html`<${Time} at=${at} />`, width: "9rem" },
    { title: "Person", cell: ({ on }) => on || "All people" },
    { title: "What", cell: ({ act }) => ACTS[act] ?? act },
    { title: "New values", cell: changes, minor: true },
    { title: "By", cell: ({ by }) => by, minor: true },
  ];
  return html`<${Loaded} of=${useReading("iam", "trail", load, { variant: count, every: 10 })}>
    ${({ rows, more }) => html`<${Table} label="History" columns=${columns} rows=${rows}
        rowKey=${({ number }) => number} empty="Nothing has changed yet." />
      ${more &&
      html`<div class="actions"><button type="button"
        onClick=${() => setCount(count + TRAIL_STEP)}>Show older</button></div>`}`}
  <//>`;
}

function WithIdentity({ query }) {
  const { role, login } = session.use();
  /** @type {State<{ View: Function, props: Json } | null>} */
  const [dialog, setDialog] = useState(null);
  const open = (View, props = {}) => setDialog({ View, props });
  const close = () => setDialog((now) => (now === dialog ? null : now)); // it may open another
  const load = (read) => readRows(read, "/iam/people", {}, { field: "people", count: MOST_PEOPLE });
  const reading = useReading("iam", "people", load, { every: 10 });
  const tabs = {
    people: "People",
    ...(login && { tokens: role === "admin" ? "Tokens" : "My tokens" }),
    ...(role === "admin" && { history: "History" }),
  };
  const tab = Object.hasOwn(tabs, query.tab) ? query.tab : "people";
  const button = (text, View, props) =>
    html`<button type="button" class="primary" onClick=${() => open(View, props)}>${text}</button>`;
  const people = reading.data?.rows ?? [];
  const actions = {
    people: role === "admin" && button("Invite", InviteForm, { open }),
    tokens: button("New token", TokenForm, { open }),
  };
  return html`<${Page} title="People" about="Who may log in, and what each may do."
    actions=${actions[tab]}>
    ${login && html`<${Tabs} tabs=${tabs} />`}
    ${tab === "people" &&
    html`<${Loaded} of=${reading}>
      ${() => html`<${People} people=${people} query=${query} open=${open} />`}
    <//>`}
    ${tab === "tokens" && html`<${Tokens} open=${open} />`}
    ${tab === "history" && html`<${Trail} />`}
    ${dialog && html`<${dialog.View} ...${dialog.props} onClose=${close} />`}
  <//>`;
}

export default function PeoplePage({ query }) {
  const status = useGet("/status", null, { every: 10 });
  if (status.data?.rows[0].domains?.iam) return html`<${WithIdentity} query=${query} />`;
  return html`<${Page} title="People"><${Loaded} of=${status}>
    ${() => html`<${Empty} icon="user" title="People have no logins yet">
      Write <code>iam: true</code> in the company file to give each person a login and a role.
    <//>`}
  <//><//>`;
}
