// A yes in advance: the box in a form, and whether an item's work merges by itself.

import { useGet } from "../../api.js";
import { ActButton, CheckField, Name, useForm } from "../../components.js";
import { hasMerges } from "../../domains.js";
import { html } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { Sentence, withNames } from "./sentence.js";

const REFRESH_S = 5;
const MERGE_STATES = {
  merges: ["good", "Merges by itself", "once its check passes"],
  asks: ["warn", "Will ask", "before it merges any code"],
  held: ["bad", "Merge held", "until a person allows it"],
};
const MEANING = "What you have written so far is instruction. Merge the work when it passes.";

/** The form's value is `automerge`. A company that merges nothing has no box.
 *  With the `conversation` of the text, and its seat, it warns if the text ends an automerge.
 *  `work` names what would merge. */
export function AutomergeField({ conversation = "", handle = "", work = "the work" }) {
  const isShown = hasMerges.use();
  const path = isShown && conversation ? "/automerge" : null;
  const found = useGet(path, { conversation, handle }, { every: REFRESH_S }).data?.rows[0];
  const { automerge: giver, others = [] } = found ?? {};
  const isHeld = useForm().values.automerge && others.length > 0;
  const label = giver
    ? "Keep automerge. Without this tick your text turns it off, and you are asked before the merge"
    : `Automerge when ${work} passes its check, without asking me first`;
  return isShown && html`<span class="automerge ${giver ? "is-set" : ""}" title=${MEANING}>
    <${CheckField} name="automerge" label=${label} />
    ${isHeld &&
    html`<span class="field-note still-asks" role="status">
      Automerge cannot overrule what ${others.map(nameOf).join(" and ")} wrote, so this work will
      still wait for a person to merge it.
    </span>`}
  </span>`;
}

export const ofItem = (key) => ({ conversation: `tracker:${key}` });

/** The argument for a form's values. It is left out unless the box is ticked. */
export const automergeOf = (values) => (values.automerge ? { automerge: true } : {});

/** Whether an item's work merges by itself, will ask or is held, with the reason `why`.
 *  The state that a company's settings give to all its items needs no reason, and no colour. */
export function MergeState({ item: { merge, plan }, why = merge?.cause }) {
  if (!merge) return null;
  const [tone, state, until] = MERGE_STATES[merge.state];
  const isUsual = ["no automerge", "no objection"].includes(merge.cause);
  const awaitsPlan = plan?.waits && merge.state === "held";
  const reason = !awaitsPlan && why !== (isUsual ? merge.cause : "") && why;
  return html`<p class="merge-state ${isUsual ? "usual" : tone}">
    <b>${awaitsPlan ? "Held" : state}</b> ${awaitsPlan ? "until the plan is accepted" : until}
    ${reason && html` <span class="muted"><${Sentence} text=${reason} /></span>`}
  </p>`;
}

export function ItemAutomerge({ item }) {
  const { key, merge, plan } = item;
  if (!merge) return null;
  const isOn = Boolean(merge.automerge);
  const hint = "With automerge, this item and its parts merge without asking once they pass their check.";
  const button = html`<${ActButton} verb="workspace.automerge" args=${{ key, off: isOn }}
    label=${isOn ? "Turn off" : "Set automerge"} done=${([{ note }]) => `${key}: ${withNames(note)}`} />`;
  return html`<div class="actions item-automerge">
    <${MergeState} item=${item} why=${merge.state === "merges" ? "" : merge.detail} />
    ${merge.state === "held" && !plan?.waits &&
    html`<p class="muted small">
      A no or a hold applies only to merging the code. It does not cancel the item, so the agent may go on working on
      it. If you do not want the work at all, set the state to Dropped.
    </p>`}
    ${isOn && html`<span><b>Automerge</b> is set by <${Name} handle=${merge.automerge} /></span>${button}`}
    ${!isOn && !plan?.waits && html`${button}<p class="muted small">${hint}</p>`}
  </div>`;
}
