// The fields of an item. An operator changes each in its place.

import { get, useOperator } from "../../api.js";
import { Badge, Confirm, Facts, Icon, IconButton, Link, Name, Person } from "../../components.js";
import { Picker, Section, TextField, Time, notify } from "../../components.js";
import { ITEM_KEY, domains, useWrite } from "../../domains.js";
import { draftOf } from "../../drafts.js";
import { counted, money, number } from "../../format.js";
import { html, isComposing, useEffect, useLayoutEffect, useRef, useState } from "../../lib.js";
import { roster } from "../../roster.js";
import { href, navigate } from "../../router.js";
import { known, readRecent } from "../../titles.js";
import { Attach } from "./attach.js";
import { Editor } from "./editor.js";
import { Text } from "./item-thread.js";
import { PartVerdict } from "./item-work.js";
import { PRIORITY_OPTIONS, Priority, STATES, STATE_OPTIONS, State, StateMark } from "./work.js";
import { Due, itemPath, seatOptions } from "./work.js";

const plain = (value) => ({ value, text: value });
const added = (value) => ({ value, text: `Add ${value}` });
const none = (text = "None") => html`<span class="muted">${text}</span>`;
const latest = (item) => get(itemPath(item.key), { comments: 1, read_level: "linearizable" });

/** Returns `change(fields)`. It sends only these fields, so it undoes no other change. */
function useChange(item) {
  const write = useWrite("tracker");
  const follow = ({ key }) => key !== item.key && navigate(href("work", key), { replace: true });
  const failed = (error) => notify(error.message, "bad");
  return (fields) => write("PATCH", itemPath(item.key), fields).then(follow, failed);
}

function TitleInput({ item, onDone }) {
  const write = useWrite("tracker");
  const base = useRef(item.title);
  /** @type {Ref<HTMLTextAreaElement>} */
  const input = useRef();
  const busy = useRef(false);
  useLayoutEffect(() => {
    input.current.value = item.title;
    input.current.focus();
  }, []);
  async function save() {
    const title = input.current.value.replace(/\s+/g, " ").trim();
    if (!title || title === base.current) return onDone();
    const now = await latest(item);
    if (now.title !== base.current) {
      base.current = now.title;
      throw new Error(`Not saved: the title is now “${now.title}”. Press Enter to replace it.`);
    }
    return write("PATCH", itemPath(item.key), { title }, now.version).then(onDone);
  }
  function finish() {
    if (busy.current) return;
    busy.current = true;
    save().catch((error) => {
      busy.current = false;
      notify(error.message, "bad");
    });
  }
  function pressed(event) {
    if (isComposing(event) || !["Enter", "Escape"].includes(event.key)) return;
    event.preventDefault();
    if (event.key === "Escape") input.current.value = base.current;
    finish();
  }
  return html`<textarea class="in-place" aria-label="Title" rows="1" maxlength="200" ref=${input}
    onKeyDown=${pressed} onBlur=${finish} />`;
}

export function Title({ item }) {
  const [editing, setEditing] = useState(false);
  const key = html`<span class="key" aria-hidden="true">${item.key}</span>
    <span class="unseen">${item.key}: </span>`;
  if (!useOperator()) return html`${key}<bdi>${item.title}</bdi>`;
  if (editing) return html`${key}<${TitleInput} item=${item} onDone=${() => setEditing(false)} />`;
  return html`${key}<button type="button" class="in-place" title="Change the title"
    onClick=${() => setEditing(true)}><bdi>${item.title}</bdi></button>`;
}

export function Description({ item }) {
  const name = `description ${item.id}`;
  const [editing, setEditing] = useState(() => Boolean(draftOf(name)));
  const write = useWrite("tracker");
  const text = item.body && html`<${Text} text=${item.body} />`;
  if (!useOperator()) return text;
  const textOf = ({ body, version, changed_by }) => ({ body, version, by: changed_by });
  if (editing) {
    return html`<${Editor} name=${name} label="Description" text=${textOf(item)}
      preview=${(body) => html`<${Text} text=${body} />`} reread=${() => latest(item).then(textOf)}
      save=${({ body }, base) => write("PATCH", itemPath(item.key), { body }, base.version)}
      onDone=${() => setEditing(false)}><${Attach} item=${item.key} /><//>`;
  }
  const edit = () => setEditing(true);
  return html`<div class="description">
    ${text
      ? html`${text}<${IconButton} icon="pencil" label="Edit the description" onClick=${edit} />`
      : html`<button type="button" class="ghost" onClick=${edit}>Add a description…</button>`}
  </div>`;
}

function DueField({ item }) {
  const [open, setOpen] = useState(false);
  const write = useWrite("tracker");
  const shown = item.due ? html`<${Due} item=${item} />` : none();
  if (!useOperator()) return item.due && shown;
  const run = ({ due }) => write("PATCH", itemPath(item.key), { due: due || null });
  return html`<button type="button" class="value" onClick=${() => setOpen(true)}>
      <span class="unseen">Due: </span>${shown}
    </button>
    ${open &&
    html`<${Confirm} title="When is ${item.key} due?" label="Save" run=${run}
      onClose=${() => setOpen(false)}>
      <${TextField} label="Date" name="due" type="date" initial=${item.due}
        hint="Clear it for no date." />
    <//>`}`;
}

/** The items that changed last, and any key that is typed. */
function useItemOptions(item, linked) {
  const recent = known.use();
  const all = new Map([...linked.map((one) => [one.key, one]), ...recent]);
  const option = ({ key, title, state }) =>
    ({ value: key, text: `${key} ${title}`, icon: html`<${StateMark} state=${state} />` });
  return {
    options: [...all.values()].filter(({ key }) => key !== item.key).map(option),
    chosen: linked.map(({ key }) => key),
    create: (key) => ITEM_KEY.test(key) && !all.has(key.toUpperCase()) && plain(key.toUpperCase()),
  };
}

function Related({ title, items, actions = null, Mark = null, children = null }) {
  if (!items.length && !actions) return null;
  const line = ({ key, title: name, state }) => html`<li key=${key}>
    <a class="marked" href=${href("work", key)} title="${key}: ${name}">
      <${StateMark} state=${state} /><span class="unseen">${STATES.get(state)}: </span>
      <span class="key">${key}</span> <bdi class="cut">${name}</bdi>
      ${Mark && html`<${Mark} key=${state} part=${{ key, state }} />`}
    </a>
  </li>`;
  return html`<${Section} title=${title} actions=${actions}>
    ${items.length > 0 && html`<ul class="plain linked">${items.map(line)}</ul>`} ${children}
  <//>`;
}

export function Links({ item }) {
  const [change, operator] = [useChange(item), useOperator()];
  const parent = item.parent ? [item.parent] : [];
  const [blockers, parents] = [useItemOptions(item, item.blocked_by), useItemOptions(item, parent)];
  useEffect(() => void (operator && readRecent()), []);
  const picker = (label, props, onPick) => operator &&
    html`<${Picker} class="ghost square" label=${label} ...${props} onPick=${onPick}>
      <${Icon} name=${props.chosen.length ? "pencil" : "plus"} />
    <//>`;
  const toggle = (name, chosen) => (value) =>
    change({ [name]: { [chosen.includes(value) ? "remove" : "add"]: [value] } });
  const urls = { options: item.references.map(plain), chosen: item.references, create: added };
  const setParent = (key) => change({ parent: key === item.parent?.key ? null : key });
  return html`<${Related} title="Blocked by" items=${item.blocked_by}
      actions=${picker("Blocked by", blockers, toggle("blocked_by", blockers.chosen))} />
    <${Related} title="Blocks" items=${item.blocks} />
    <${Related} title="Part of" items=${parent} actions=${picker("Part of", parents, setParent)} />
    <${Related} title="Parts" items=${item.children} Mark=${PartVerdict}>
      ${item.child_count > item.children.length &&
      html`<a href=${href("work", { parent: item.key })}>All ${number(item.child_count)} parts</a>`}
    <//>
    ${(operator || item.references.length > 0) &&
    html`<${Section} title="References"
      actions=${picker("References", urls, toggle("references", item.references))}>
      ${item.references.map((url) => html`<div class="cut"><${Link} url=${url} /></div>`)}
    <//>`}`;
}

export function Properties({ item }) {
  const [change, operator, projects] = [useChange(item), useOperator(), domains.use().tracker];
  roster.use();
  function field(label, name, options, shown, create = null) {
    const [value, isList] = [item[name], Array.isArray(item[name])];
    if (!operator) return [label, shown];
    const edit = (one) => (isList ? { [value.includes(one) ? "remove" : "add"]: [one] } : one);
    return [label, html`<${Picker} class="value" label=${label} options=${options} create=${create}
      chosen=${isList ? value : [value]} onPick=${(one) => change({ [name]: edit(one) })}>
      ${shown}
    <//>`];
  }
  const each = (values, render) => (values.length ? values.map(render) : none());
  const person = (handle) => html`<${Person} handle=${handle} plain=${operator} />`;
  const labels = each(item.labels, (label) => html`<${Badge}>${label}<//>`);
  const priority = html`<${Priority} priority=${item.priority} />`;
  const assignee = item.assignee ? person(item.assignee) : none("Unassigned");
  const withParts = Boolean(item.parts_cost_usd || item.parts_tokens);
  const turns = html`<a href=${href("conversations", `tracker:${item.key}`)}>
    ${counted(item.cost.turns, "turn")}
  </a>`;
  return html`<${Facts} items=${[
    field("State", "state", STATE_OPTIONS, html`<${State} state=${item.state} />`),
    field("Assignee", "assignee", seatOptions({ none: "Unassigned" }), assignee),
    field("Priority", "priority", PRIORITY_OPTIONS, priority),
    (operator || item.due) && ["Due", html`<${DueField} item=${item} />`],
    field("Labels", "labels", item.labels.map(plain), labels, added),
    field("Project", "project", (projects ?? []).map(plain), item.project),
    field("Followers", "followers", seatOptions(), each(item.followers, person)),
    ["Filed", html`<${Time} at=${item.opened_at} short /> by <${Name} handle=${item.opened_by} />`],
    (item.cost.turns > 0 || withParts) &&
      ["Cost", html`${spent(item)} ${withParts ? "with its parts" : html`in ${turns}`}`],
  ]} />`;
}

/** What an item and its parts have cost: in tokens, if their models have no price. */
function spent(item) {
  const usd = item.cost.cost_usd + (item.parts_cost_usd ?? 0);
  const tokens = item.cost.tokens + (item.parts_tokens ?? 0);
  return tokens && !usd ? `${number(tokens)} tokens` : money(usd);
}
