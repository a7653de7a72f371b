// A yes in advance: the box in a form, and whether an item's work merges by itself.

import { useGet } from "../../api.js";
import { ActButton, CheckField, Name, useForm } from "../../components.js";
import { hasMerges } from "../../domains.js";
import { html } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { Sentence, withNames } from "./sentence.js";

const REFRESH_S = 5;
const MERGE_STATES = {
  merges: ["good", "Merges by itself"],
  asks: ["warn", "Will ask"],
  held: ["bad", "Held"],
};
const MEANING = "What you have written so far is instruction. Merge the work when it passes.";

/** The form's value is `automerge`. A company that merges nothing has no box.
 *  With the `conversation` of the text, and its seat, it warns if the text ends an automerge. */
export function AutomergeField({ conversation = "", handle = "" }) {
  const isShown = hasMerges.use();
  const path = isShown && conversation ? "/automerge" : null;
  const found = useGet(path, { conversation, handle }, { every: REFRESH_S }).data?.rows[0];
  const { automerge: giver, others = [] } = found ?? {};
  const isHeld = useForm().values.automerge && others.length > 0;
  const label = giver ? "Keep automerge (your text ends it otherwise)" : "Automerge when it passes";
  return isShown && html`<span class="automerge ${giver ? "is-set" : ""}" title=${MEANING}>
    <${CheckField} name="automerge" label=${label} />
    ${isHeld &&
    html`<span class="field-note still-asks" role="status">
      It will still ask before it merges, because of what ${others.map(nameOf).join(" and ")} wrote.
    </span>`}
  </span>`;
}

export const ofItem = (key) => ({ conversation: `tracker:${key}` });

/** The argument for a form's values. It is left out unless the box is ticked. */
export const automergeOf = (values) => (values.automerge ? { automerge: true } : {});

/** Whether an item's work merges by itself, will ask or is held, with the reason `why`. */
export function MergeState({ merge, why = merge?.cause }) {
  if (!merge) return null;
  const [tone, text] = MERGE_STATES[merge.state];
  if (why === "no automerge") return html`<p class="merge-state usual"><b>${text}</b> before it merges</p>`;
  return html`<p class="merge-state ${tone}">
    <b>${text}</b> <span class="muted"><${Sentence} text=${why} /></span>
  </p>`;
}

export function ItemAutomerge({ item: { key, merge } }) {
  if (!merge) return null;
  const isOn = Boolean(merge.automerge);
  return html`<div class="actions item-automerge">
    <${MergeState} merge=${merge} why=${isOn && merge.state === "merges" ? "" : merge.detail} />
    ${isOn && html`<span><b>Automerge</b> is set by <${Name} handle=${merge.automerge} /></span>`}
    <${ActButton} verb="workspace.automerge" args=${{ key, off: isOn }}
      label=${isOn ? "Turn off" : "Set automerge"} done=${([{ note }]) => `${key}: ${withNames(note)}`} />
  </div>`;
}
