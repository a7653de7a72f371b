// The buttons of an item in review for which no merge waits.

import { ActButton, Confirm, RunButton, notify } from "../../components.js";
import { hasMerges } from "../../domains.js";
import { html, useState } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { isOutdated, write } from "../../writes.js";
import { automergeOf, ofItem } from "./automerge.js";
import { itemForm, unmergedParts } from "./item-edit.js";
import { MergeButtons, WhatMustChange } from "./merging.js";
import { isUnmerged, itemPath } from "./work.js";

const SEND_BACK = {
  valuesOf: () => ({}),
  fieldsOf: (values) => ({ state: "doing", comment: values.words, ...automergeOf(values) }),
  warning: "The item has changed meanwhile. Look at it, or send it back all the same.",
};
const CLOSE = {
  valuesOf: () => ({}),
  fieldsOf: () => ({ state: "done" }),
  warning: "The item has changed meanwhile. Look at it, or close it all the same.",
};

/** It goes to the item's assignee, who need not be the seat that did the work. */
function SendBack({ item }) {
  const [open, setOpen] = useState(false);
  const back = itemForm(item, "send back", SEND_BACK);
  // The no is stored first, so that it also counts for later work and for the item's parts.
  async function run(values, form) {
    if (hasMerges.get()) await form.act("workspace.refuse", { key: item.key });
    return back.run(values, form);
  }
  const to = item.assignee ? ` to ${nameOf(item.assignee)}` : "";
  return html`<button type="button" class="ghost" data-key="s" aria-label="Send back ${item.key}"
      onClick=${() => setOpen(true)}>Send back</button>
    ${open &&
    html`<${Confirm} title="Send ${item.key} back${to}" label="Send back" ...${back} run=${run}
      onDone=${() => notify(`Sent ${item.key} back`)} onClose=${() => setOpen(false)}>
      <p><bdi>${item.title}</bdi></p><${WhatMustChange} ...${ofItem(item.key)} />
    <//>`}`;
}

/** Passed work can be merged without a request: after a no, after an expiry, in a hold, and after
 *  its item was closed or reassigned. `review` is the row of /reviews that the page shows, if any. */
export function WorkButtons({ item, work, request = "", review = null }) {
  const { seat, branch, head: commit, state } = work;
  const listing = work.words?.map(({ at }) => at).join();
  const offer = review ?? { seat, branch, commit, request, listing, key: item.key, title: item.title };
  return html`<${MergeButtons} offer=${offer}>
    ${state === "withdrawn" && html`<${SendBack} item=${item} />`}
  <//>`;
}

/** Work that the node asks about may be on hold, so this is not the primary button. */
export function MergeChased({ need: { handle, id, commit } }) {
  return html`<${ActButton} verb="workspace.decide" label="Merge"
    args=${{ handle, of: id, commit, text: "yes" }} done=${([{ note }]) => `${id}: ${note}`} />`;
}

/** Why to close the item may not be what the person wants, or the empty text. */
async function doubtAbout(item, left) {
  if (left?.check?.verdict === "failed") return "Its work has failed the check, and is not merged.";
  if (left?.merges) return "Its work is not merged, and closing the item merges nothing.";
  const parts = await unmergedParts(item);
  return parts.length ? `The work of ${parts.join(", ")} is not merged, and closing merges nothing.` : "";
}

function Accept({ item, left }) {
  const [doubt, setDoubt] = useState("");
  const done = () => notify(`${item.key} is done${left ? `; its work stays on ${left.branch}` : ""}`);
  async function accept() {
    const why = await doubtAbout(item, left);
    if (why) return setDoubt(why);
    return write("PATCH", itemPath(item.key), { state: "done" }, item.version).then(done, (error) => {
      if (!isOutdated(error)) throw error;
      notify(`${item.key} is not closed, because it has just changed. Look at it again.`, "warn");
    });
  }
  const label = left?.merges ? "Close without merging" : "Accept";
  return html`<${RunButton} act="accept ${item.key} ${item.version}" aria-label="${label} ${item.key}"
      run=${accept}>${label}<//>
    ${doubt &&
    html`<${Confirm} title="Close ${item.key} without merging?" label="Close it" danger
      ...${itemForm(item, "close", CLOSE)} onDone=${done} onClose=${() => setDoubt("")}>
      <p tabindex="-1" autofocus><bdi>${item.title}</bdi></p><p>${doubt}</p>
    <//>`}`;
}

export function ReviewButtons({ item, branches = [] }) {
  const left = branches.find((work) => work.mergeable) ?? branches.find(isUnmerged);
  if (left?.approved && left.pull_request) return html`<span class="status info">Approved</span>`;
  if (left?.approved) return html`<span class="status info busy">Merging</span>`;
  if (left?.mergeable) return html`<${WorkButtons} item=${item} work=${left} />`;
  return html`<${SendBack} item=${item} /><${Accept} item=${item} left=${left} />`;
}
