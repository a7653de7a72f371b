// The form that files an item.

import { useLoad } from "../../api.js";
import { Avatar, Confirm, Icon, Input, Picker, notify, useForm } from "../../components.js";
import { UNASSIGNED, labelChoices, plainOption, useSeatChoices } from "../../components.js";
import { domains } from "../../domains.js";
import { html } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { href, navigate, route } from "../../router.js";
import { ITEM_PARTS } from "../../routes.js";
import { Attach } from "./attach.js";
import { AutomergeField, automergeOf } from "./automerge.js";
import { PRIORITY_OPTIONS, Priority, STATE_OPTIONS, State } from "./work.js";

const EMPTY = {
  title: "", body: "", state: "todo", priority: "normal", labels: [],
  project: "", assignee: null, parent: null,
};

const loadParts = () => Promise.all(ITEM_PARTS.map((file) => import(`./${file}.js`)));

function Pills({ projects }) {
  const { values: item, set } = useForm();
  const pill = (label, name, choices, shown) =>
    html`<${Picker} label=${label} ...${choices} chosen=${[item[name] ?? null]}
      onPick=${(value) => set(name, value)}>${shown}<//>`;
  const assignee = html`<${Avatar} name=${item.assignee} size="sm" />
    <span class="cut">${item.assignee ? nameOf(item.assignee) : "Unassigned"}</span>`;
  const priority = html`<${Priority} priority=${item.priority} />`;
  const project = html`<${Icon} name="folder" />${item.project}`;
  const seats = useSeatChoices({ first: [UNASSIGNED] });
  return html`<div class="actions pills">
    ${pill("Assignee", "assignee", seats, assignee)}
    ${pill("State", "state", { options: STATE_OPTIONS }, html`<${State} state=${item.state} />`)}
    ${pill("Priority", "priority", { options: PRIORITY_OPTIONS }, priority)}
    ${projects.length > 1 &&
    pill("Project", "project", { options: projects.map(plainOption) }, project)}
    <${Picker} label="Labels" ...${labelChoices(item.labels)}
      onPick=${(label) => set("labels", [...item.labels, label])}
      onRemove=${(label) => set("labels", item.labels.filter((one) => one !== label))}>
      <${Icon} name="tag" /><span class="cut">${item.labels.join(", ") || "Labels"}</span>
    <//>
    <${Attach} />
  </div>`;
}

/** `first` has the first values, and the `source` and `origin` of a copied text. A form that starts
 *  from a source or a goal has a draft of its own. */
export function NewItem({ first: { source = null, ...first }, onClose }) {
  const projects = domains.get().tracker ?? [];
  const project = projects.find((one) => one === route.get().query.project) ?? projects[0];
  const initial = { ...EMPTY, project, ...first };
  const parts = useLoad("parts", loadParts).data;
  async function run(values, { write }) {
    const more = (await loadParts()).map((part) => part.newArgs?.(values));
    const own = Object.fromEntries(Object.keys(EMPTY).map((name) => [name, values[name]]));
    Object.assign(own, ...more, automergeOf(values));
    return write("POST", "/work", Object.assign(own, values.origin, first.origin));
  }
  function done({ key }) {
    notify(`Filed ${key}`);
    navigate(href("work", key));
  }
  return html`<${Confirm} title=${first.parent ? `New part of ${first.parent}` : "New item"}
    draft="new item ${source ?? first.parent ?? ""}" label="File it" class="new-item"
    initial=${initial} run=${run} onDone=${done} onClose=${onClose}>
    <${Input} name="title" class="bare title" aria-label="Title" placeholder="What is to be done?"
      required maxlength="200" autofocus />
    <${Input} name="body" rows=${5} class="bare" aria-label="Description"
      placeholder="What must the assignee know, and when is it done?" />
    <${Pills} projects=${projects} />
    ${parts?.map(({ NewField }) => NewField && html`<${NewField} />`)}
    <${AutomergeField} />
  <//>`;
}
