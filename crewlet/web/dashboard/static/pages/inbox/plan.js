// A request to accept a plan: the agent's text, and each item that begins with the yes.

import { Confirm, Name, PickField, TextField, notifyFailure } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { hasMerges, readLatest } from "../../domains.js";
import { counted, money } from "../../format.js";
import { html, useState } from "../../lib.js";
import { roster } from "../../roster.js";
import { href } from "../../router.js";
import { itemForm } from "../work/item-edit.js";
import { itemPath } from "../work/work.js";

const PLAN = "item.plan";

const EDIT = {
  valuesOf: ({ title, body, assignee }) => ({ title, body, assignee: assignee ?? "" }),
  fieldsOf: ({ title, body, assignee }) => ({ title, body, assignee: assignee || null }),
};
const DROP = {
  valuesOf: () => ({}),
  fieldsOf: () => ({ state: "dropped" }),
  warning: "The part has changed meanwhile. Look at it, or drop it all the same.",
};

/** Null for another request. */
export function planOf({ tool, arguments: text }) {
  return tool === PLAN && text ? JSON.parse(text) : null;
}

export function planAction({ key, items }) {
  const parts = items.filter((item) => item.key !== key).length;
  if (parts === items.length) return `begin ${counted(parts, "new or changed part")} of ${key}`;
  return `follow its plan for ${key}${parts ? `, with ${counted(parts, "part")}` : ""}`;
}

function EditPart({ item, onClose }) {
  const seats = [...roster.use().values()].map(({ handle, name }) => [handle, name]);
  return html`<${Confirm} title="Edit ${item.key}" label="Save" ...${itemForm(item, "part", EDIT)}
    onClose=${onClose}>
    <${TextField} label="Title" name="title" required maxlength="200" />
    <${TextField} label="Description" name="body" rows=${5} />
    <${PickField} label="Assignee" name="assignee" options=${[["", "Unassigned"], ...seats]} />
  <//>`;
}

function DropPart({ item, onClose }) {
  return html`<${Confirm} title="Drop ${item.key} from the plan?" label="Drop" danger
    ...${itemForm(item, "drop", DROP)} onClose=${onClose}>
    <p><bdi>${item.title}</bdi></p>
    <p class="muted">It is closed without being done. You can still accept the rest of the plan.</p>
  <//>`;
}

/** The request has no version of a part, and may have cut its description. So a form reads the item. */
function PartButtons({ part }) {
  const [form, setForm] = useState(null);
  const open = (View) => () =>
    readLatest(itemPath(part), { comments: 1 }).then((item) => setForm({ View, item }), notifyFailure);
  return html`<button type="button" class="link" aria-label="Edit ${part}" onClick=${open(EditPart)}>Edit</button>
    <button type="button" class="link" aria-label="Drop ${part}" onClick=${open(DropPart)}>Drop</button>
    ${form && html`<${form.View} item=${form.item} onClose=${() => setForm(null)} />`}`;
}

function budgetOf({ key, budget_usd: usd, budget_of: payer }) {
  if (usd === null) return "no spending limit";
  return payer === key ? `a budget of ${money(usd)}` : `within the ${money(usd)} of ${payer}`;
}

function Planned({ item, goal, mayAct }) {
  const { key, assignee, parent, blocked_by: blockers } = item;
  const facts = [
    blockers.length > 0 && `after ${blockers.join(" and ")} ${blockers.length > 1 ? "are" : "is"} done`,
    budgetOf(item),
    ![key, parent].includes(goal) && (parent ? `a part of ${parent}` : `not below ${goal}`),
  ];
  return html`<li>
    <p class="entry-head">
      <span><a href=${href("work", key)}><b>${key}</b> <bdi>${item.title}</bdi></a></span>
      ${mayAct && key !== goal && html`<${PartButtons} part=${key} />`}
    </p>
    <p class="muted small">
      ${assignee ? html`<${Name} handle=${assignee} />` : "No assignee"},
      ${" "}${facts.filter(Boolean).join(", ")}
    </p>
    ${item.body && html`<blockquote class="said" dir="auto" tabindex="0">${item.body}</blockquote>`}
    ${item.is_cut && html`<p class="muted small">This is cut; open the item for the rest.</p>`}
  </li>`;
}

export function Plan({ handle, plan, mayAct = false }) {
  const planned = (item) =>
    html`<${Planned} key=${item.key} item=${item} goal=${plan.key} mayAct=${mayAct} />`;
  return html`${plan.text &&
    html`<figure class="agent-words">
      <figcaption class="muted small"><${Name} handle=${handle} /> says</figcaption>
      <blockquote class="said" dir="auto" tabindex="0"><${Markdown} text=${plan.text} /></blockquote>
    </figure>`}
    <ul class="planned" aria-label="The items that begin">${plan.items.map(planned)}</ul>
    ${mayAct &&
    html`<p class="muted small">
      Nothing has begun. Accept starts these items${hasMerges.get() &&
      ", and with automerge their work also merges without asking once it passes its check"}.
      Send back asks for another plan, and Refuse leaves the work undone.
    </p>`}`;
}
