// A yes in advance: the box in a form, and what an item shows of it.

import { useGet, useOperator } from "../../api.js";
import { ActButton, CheckField, Name } from "../../components.js";
import { hasMerges } from "../../domains.js";
import { html } from "../../lib.js";
import { isOpen, itemPath } from "./work.js";

const REFRESH_S = 5;
const MEANING = "What you have written so far is instruction. Merge the work when it passes.";

/** The form's value is `automerge`. A company that merges nothing has no box. */
export function AutomergeField() {
  return hasMerges.use() && html`<span class="automerge" title=${MEANING}>
    <${CheckField} name="automerge" label="Automerge when it passes" />
  </span>`;
}

/** The argument for a form's values. It is left out unless the box is ticked. */
export const automergeOf = (values) => (values.automerge ? { automerge: true } : {});

export function ItemAutomerge({ item: { key, state } }) {
  const isShown = hasMerges.use() && isOpen(state);
  const path = isShown ? `${itemPath(key)}/consent` : null;
  const consent = useGet(path, null, { every: REFRESH_S }).data?.rows[0];
  const operator = useOperator();
  if (!consent || !(consent.automerge || operator)) return null;
  const isOn = Boolean(consent.automerge);
  return html`<div class="actions item-automerge">
    ${isOn && html`<span><b>Automerge</b> is set by <${Name} handle=${consent.automerge} /></span>`}
    <${ActButton} key=${isOn} verb="workspace.automerge" args=${{ key, off: isOn }}
      label=${isOn ? "Turn off" : "Set automerge"} done=${([{ note }]) => `${key}: ${note}`} />
  </div>`;
}
