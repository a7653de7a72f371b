// The budgets that cover an item, and the form that sets its own.

import { useOperator } from "../../api.js";
import { Confirm, Meter, Section, TextField } from "../../components.js";
import { money } from "../../format.js";
import { html, useState } from "../../lib.js";
import { itemForm } from "./item-edit.js";
import { ItemLink } from "./work.js";

function Limit(props) {
  return html`<${TextField} name="budget_usd" type="number" min="0.01" max="1000000" step="0.01"
    placeholder="No limit" ...${props} />`;
}

export const NewField = () => html`<${Limit} label="Budget (USD)" />`;

export const newArgs = ({ budget_usd: usd }) => (usd ? { budget_usd: Number(usd) } : {});

const ownOf = (item) => item.budgets?.find(({ key }) => key === item.key);
const valuesOf = (item) => ({ budget_usd: String(ownOf(item)?.usd ?? "") });
const fieldsOf = (values) => ({ budget_usd: null, ...newArgs(values) });

export function Aside({ item }) {
  const [open, setOpen] = useState(false);
  const operator = useOperator();
  const budgets = item.budgets ?? [];
  const own = ownOf(item);
  if (!budgets.length && !operator) return null;
  const meter = (one) => html`<div key=${one.id}>
    <p class="small">
      ${money(one.recorded_usd)} of ${money(one.usd)}
      ${one !== own && html` for <${ItemLink} to=${one.key} />`}
    </p>
    <${Meter} used=${one.recorded_usd} limit=${one.usd} />
  </div>`;
  const button = operator && html`<button type="button" class="link" onClick=${() => setOpen(true)}>
    ${own ? "Change budget" : "Set a budget"}
  </button>`;
  return html`<${Section} title="Budget" actions=${button}>${budgets.map(meter)}<//>
    ${open && html`<${Confirm} title="Budget of ${item.key}" label="Save"
      ...${itemForm(item, "budget", { valuesOf, fieldsOf })} onClose=${() => setOpen(false)}>
      <${Limit} label="At most (USD)"
        hint="It covers this item and its parts. At the limit, your inbox asks for more." />
    <//>`}`;
}
