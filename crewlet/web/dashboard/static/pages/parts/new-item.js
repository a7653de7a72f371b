// The form that files an item. What is typed survives Escape and a reload.

import { useLoad } from "../../api.js";
import { Avatar, Confirm, Icon, Picker, notify } from "../../components.js";
import { domains, useWrite } from "../../domains.js";
import { draftOf, saveDraft } from "../../drafts.js";
import { html, useState } from "../../lib.js";
import { nameOf, roster } from "../../roster.js";
import { href, navigate, route } from "../../router.js";
import { ITEM_PARTS } from "../../routes.js";
import { Attach } from "./attach.js";
import { PRIORITY_OPTIONS, Priority, STATE_OPTIONS, State, seatOptions } from "./work.js";

const EMPTY = { title: "", body: "", state: "todo", priority: "normal", labels: [] };

const loadParts = () => Promise.all(ITEM_PARTS.map((file) => import(`./${file}.js`)));
const plain = (value) => ({ value, text: value });

function Pills({ item, projects, change }) {
  const pill = (label, name, options, shown) =>
    html`<${Picker} label=${label} options=${options} chosen=${[item[name] ?? null]}
      onPick=${(value) => change({ [name]: value })}>${shown}<//>`;
  const toggle = (label) => {
    const others = item.labels.filter((one) => one !== label);
    change({ labels: item.labels.includes(label) ? others : [...others, label] });
  };
  const assignee = html`<${Avatar} name=${item.assignee} size="sm" />
    <span class="cut">${item.assignee ? nameOf(item.assignee) : "Unassigned"}</span>`;
  const priority = html`<${Priority} priority=${item.priority} />`;
  const project = html`<${Icon} name="folder" />${item.project}`;
  roster.use();
  return html`<div class="actions pills">
    ${pill("Assignee", "assignee", seatOptions({ none: "Unassigned" }), assignee)}
    ${pill("State", "state", STATE_OPTIONS, html`<${State} state=${item.state} />`)}
    ${pill("Priority", "priority", PRIORITY_OPTIONS, priority)}
    ${projects.length > 1 && pill("Project", "project", projects.map(plain), project)}
    <${Picker} label="Labels" options=${item.labels.map(plain)} chosen=${item.labels}
      create=${(value) => ({ value, text: `Add ${value}` })} onPick=${toggle}>
      <${Icon} name="tag" /><span class="cut">${item.labels.join(", ") || "Labels"}</span>
    <//>
    <${Attach} />
  </div>`;
}

/** `first` has the first values. A form that starts from a text has a draft of its own. */
export function NewItem({ first, onClose }) {
  const write = useWrite("tracker");
  const projects = domains.get().tracker ?? [];
  const name = `new item ${first.title ?? ""}`;
  const [item, setItem] = useState(() => {
    const start = { ...EMPTY, ...(first.title ? first : {}), ...draftOf(name) };
    const known = [route.get().query.project, start.project].find((one) => projects.includes(one));
    return { ...start, project: known ?? projects[0], ...(first.title ? {} : first) };
  });
  const parts = useLoad("parts", loadParts).data ?? [];
  function change(fields) {
    const next = { ...item, ...fields };
    setItem(next);
    saveDraft(name, next.title || next.body ? next : null);
  }
  async function run(values) {
    const more = Object.assign({}, ...parts.map((part) => part.newArgs?.(values)));
    const { key } = await write("POST", "/work", { ...item, ...more });
    saveDraft(name, null);
    notify(`Filed ${key}`);
    navigate(href("work", key));
  }
  const typed = (field) => (event) => change({ [field]: event.target.value });
  return html`<${Confirm} title="New item" label="File it" cancel="Close" class="new-item"
    run=${run} onClose=${onClose}>
    <input class="bare title" aria-label="Title" placeholder="What is to be done?" required
      maxlength="200" autocomplete="off" autofocus value=${item.title} onInput=${typed("title")} />
    <textarea class="bare" aria-label="Description" value=${item.body} onInput=${typed("body")}
      placeholder="What must the assignee know, and when is it done?" rows="5" />
    <${Pills} item=${item} projects=${projects} change=${change} />
    ${parts.map(({ NewField }) => NewField && html`<${NewField} />`)}
  <//>`;
}
