// The fields of an item. An operator changes each in its place.

import { useOperator } from "../../api.js";
import { Badge, Confirm, Facts, Form, Icon, IconButton, Input, Link } from "../../components.js";
import { Name, Person, Picker, Section, TextField, Time, notifyFailure } from "../../components.js";
import { UNASSIGNED, labelChoices, plainOption, useSeatChoices } from "../../components.js";
import { ITEM_KEY, domains, read } from "../../domains.js";
import { hasDraft } from "../../drafts.js";
import { counted, money, number } from "../../format.js";
import { html, useLayoutEffect, useRef, useState } from "../../lib.js";
import { fileItem } from "../../frame/overlays.js";
import { href, navigate } from "../../router.js";
import { Attach } from "./attach.js";
import { Editor } from "../parts/editor.js";
import { editList, itemForm, setField } from "./item-edit.js";
import { Text } from "./item-thread.js";
import { PartVerdict } from "./item-work.js";
import { PRIORITY_OPTIONS, Priority, STATES, STATE_OPTIONS, State, StateMark } from "./work.js";
import { Due, itemPath } from "./work.js";

const RECENT = 200;

const none = (text = "None") => html`<span class="muted">${text}</span>`;

/** Returns `change(name, value)`. An item that moves to another project gets another address. */
function changeOf(item) {
  const follow = ({ key }) => key !== item.key && navigate(href("work", key), { replace: true });
  return (name, value) => setField(item, name, value).then(follow, notifyFailure);
}

/** The properties of a `Picker` that adds to the list `name`, and removes from it. */
function listEdits(item, name) {
  const edit = (how) => (value) => editList(item, name, how, value).catch(notifyFailure);
  return { onPick: edit("add"), onRemove: edit("remove") };
}

const TITLE = {
  valuesOf: ({ title }) => ({ title }),
  fieldsOf: ({ title }) => ({ title: title.replace(/\s+/g, " ").trim() }),
};
const BODY = { valuesOf: ({ body }) => ({ body }), fieldsOf: ({ body }) => ({ body }) };
const DUE = {
  valuesOf: ({ due }) => ({ due: due ?? "" }),
  fieldsOf: ({ due }) => ({ due: due || null }),
};

function TitleForm({ item, onClose }) {
  /** @type {Ref<HTMLElement>} */
  const box = useRef();
  useLayoutEffect(() => box.current.querySelector("textarea").focus(), []);
  return html`<div ref=${box} onKeyDown=${(event) => event.key === "Escape" && onClose()}>
    <h1 class="unseen">${item.key}: ${item.title}</h1>
    <${Form} class="editor" title="Title of ${item.key}" label="Save" enterSends
      ...${itemForm(item, "title", TITLE)} onDone=${onClose} onClose=${onClose}>
      <${Input} name="title" rows=${1} class="bare title" aria-label="Title" maxlength="200"
        required />
    <//>
  </div>`;
}

export function Title({ item }) {
  const [editing, setEditing] = useState(() => hasDraft(`title ${item.id}`));
  const key = html`<span class="key" aria-hidden="true">${item.key}</span>
    <span class="unseen">${item.key}: </span>`;
  if (!useOperator()) return html`<h1>${key}<bdi>${item.title}</bdi></h1>`;
  if (editing) return html`<${TitleForm} item=${item} onClose=${() => setEditing(false)} />`;
  return html`<h1>${key}<button type="button" class="in-place" title="Change the title"
    onClick=${() => setEditing(true)}><bdi>${item.title}</bdi></button></h1>`;
}

export function Description({ item }) {
  const form = itemForm(item, "description", BODY);
  const [editing, setEditing] = useState(() => hasDraft(form.draft));
  const text = item.body && html`<${Text} text=${item.body} />`;
  if (!useOperator()) return text;
  if (editing) {
    const leave = () => setEditing(false);
    return html`<${Editor} title="Description of ${item.key}" about="Description" ...${form}
      render=${({ body }) => html`<${Text} text=${body} />`} onDone=${leave} onClose=${leave}>
      <${Attach} item=${item.key} />
    <//>`;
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
  const shown = item.due ? html`<${Due} item=${item} />` : none();
  if (!useOperator()) return item.due && shown;
  return html`<button type="button" class="value" onClick=${() => setOpen(true)}>
      <span class="unseen">Due: </span>${shown}
    </button>
    ${open &&
    html`<${Confirm} title="When is ${item.key} due?" label="Save" ...${itemForm(item, "due", DUE)}
      onClose=${() => setOpen(false)}>
      <${TextField} label="Date" name="due" type="date" hint="Clear it for no date." />
    <//>`}`;
}

/** A key finds that item alone. The node's search knows whole words, so the start of a word is
 *  looked for among the items that changed last. */
async function findItems(text) {
  const project = text.toUpperCase().split("-")[0];
  if (ITEM_KEY.test(text) && domains.get().tracker.includes(project)) {
    const missing = (error) => (error.status === 404 ? [] : Promise.reject(error));
    return read(itemPath(text), { comments: 1 }).then((item) => [item], missing);
  }
  const [recent, found] = await Promise.all([
    read("/work", { order: "changed", limit: RECENT }),
    text ? read("/work", { text }) : { items: [] },
  ]);
  const words = text.toLowerCase().split(/\s+/);
  const has = ({ key, title }) => words.every((one) => `${key} ${title}`.toLowerCase().includes(one));
  return [...recent.items.filter(has), ...(found.partial_match ? [] : found.items)];
}

function itemChoices(item, linked) {
  const option = ({ key, title, state }) =>
    ({ value: key, text: title, note: key, icon: html`<${StateMark} state=${state} />` });
  const search = async (text) =>
    (await findItems(text)).filter(({ key }) => key !== item.key).map(option);
  return { search, chosen: linked.map(({ key }) => key) };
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
  const [change, operator] = [changeOf(item), useOperator()];
  const parent = item.parent ? [item.parent] : [];
  const picker = (label, choices, edits) => operator &&
    html`<${Picker} class="ghost square" label=${label} ...${choices} ...${edits}>
      <${Icon} name=${choices.chosen.length ? "pencil" : "plus"} />
    <//>`;
  const blockers = picker("Blocked by", itemChoices(item, item.blocked_by), listEdits(item, "blocked_by"));
  const parents = picker("Part of", itemChoices(item, parent), {
    onPick: (key) => change("parent", key),
    onRemove: () => change("parent", null),
  });
  const addPart = operator && html`<${IconButton} icon="plus" label="Add a part"
    onClick=${() => fileItem({ parent: item.key, project: item.project })} />`;
  const urls = { chosen: item.references, create: (value) => ({ value, text: `Add ${value}` }) };
  return html`<${Related} title="Blocked by" items=${item.blocked_by} actions=${blockers} />
    <${Related} title="Blocks" items=${item.blocks} />
    <${Related} title="Part of" items=${parent} actions=${parents} />
    <${Related} title="Parts" items=${item.children} Mark=${PartVerdict} actions=${addPart}>
      ${item.child_count > item.children.length &&
      html`<a href=${href("work", { parent: item.key })}>All ${number(item.child_count)} parts</a>`}
    <//>
    ${(operator || item.references.length > 0) &&
    html`<${Section} title="References"
      actions=${picker("References", urls, listEdits(item, "references"))}>
      ${item.references.map((url) => html`<div class="cut"><${Link} url=${url} /></div>`)}
    <//>`}`;
}

export function Properties({ item }) {
  const [change, operator, projects] = [changeOf(item), useOperator(), domains.use().tracker];
  const [assignees, followers] = [useSeatChoices({ first: [UNASSIGNED] }), useSeatChoices()];
  function field(label, name, choices, shown) {
    if (!operator) return [label, shown];
    const edits = Array.isArray(item[name])
      ? { chosen: item[name], ...listEdits(item, name) }
      : { chosen: [item[name]], onPick: (value) => change(name, value) };
    return [label, html`<${Picker} class="value" label=${label} ...${choices} ...${edits}>${shown}<//>`];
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
    field("State", "state", { options: STATE_OPTIONS }, html`<${State} state=${item.state} />`),
    field("Assignee", "assignee", assignees, assignee),
    field("Priority", "priority", { options: PRIORITY_OPTIONS }, priority),
    (operator || item.due) && ["Due", html`<${DueField} item=${item} />`],
    field("Labels", "labels", labelChoices(item.labels), labels),
    field("Project", "project", { options: projects?.map(plainOption) }, item.project),
    field("Followers", "followers", followers, each(item.followers, person)),
    ["Filed", html`<${Time} at=${item.opened_at} short /> by <${Name} handle=${item.opened_by} />`],
    (item.cost.turns > 0 || withParts) &&
      ["Cost", html`${spent(item)} ${withParts ? "with its parts" : html`in ${turns}`}`],
  ]} />`;
}

/** What an item and its parts have cost: in tokens, if their models have no price. */
function spent(item) {
  const usd = item.cost.cost_usd + (item.parts_cost_usd ?? 0);
  const tokens = item.cost.tokens + (item.parts_tokens ?? 0);
  return tokens && !usd ? `${number(tokens)} tokens` : money(usd, item.cost_guessed);
}
