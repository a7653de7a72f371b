// The box that asks for a plan, and where an item's plan stands.

import { useOperator } from "../../api.js";
import { CheckField, Confirm, Section } from "../../components.js";
import { html, useState } from "../../lib.js";
import { roster } from "../../roster.js";
import { itemForm } from "./item-edit.js";
import { ItemLink, isOpen } from "./work.js";

const STAGES = {
  drafting: "The agent writes a plan. Work begins once you have accepted it.",
  proposed: "The plan is written. Work begins once it is accepted.",
  refused: "The plan was refused. Write a comment to get a new one.",
  dropped: "The item with its plan was dropped, so this part does not begin.",
  accepted: "The plan was accepted.",
};
const WARNING = "The item has changed meanwhile. Look at it, or go on all the same.";
const ASK = {
  label: "Ask for a plan",
  text: "Work on it and on its parts stops, and begins again once you have accepted the agent's plan.",
  fieldsOf: () => ({ plan: true }),
};
const SKIP = {
  label: "Skip the plan",
  text: "Work begins at once, on this item and on the parts that it has now.",
  fieldsOf: () => ({ plan: null }),
};

export const NewField = () =>
  html`<${CheckField} name="plan" label="Plan first: work begins once I have accepted the agent's plan" />`;

export const newArgs = ({ plan }) => (plan ? { plan: true } : {});

export function Aside({ item }) {
  const [choice, setChoice] = useState(null);
  const { key, plan } = item;
  const hasAgent = roster.use().get(item.assignee)?.kind !== "human";
  // A plan that is proposed has its own buttons.
  const choices = plan?.waits ? plan.state !== "proposed" && SKIP : hasAgent && ASK;
  const offered = useOperator() && isOpen(item.state) && choices;
  if (!plan && !offered) return null;
  const button = offered &&
    html`<button type="button" class="link" onClick=${() => setChoice(offered)}>${offered.label}</button>`;
  const form = choice && itemForm(item, "plan", { ...choice, valuesOf: () => ({}), warning: WARNING });
  return html`<${Section} title="Plan" actions=${button}>
      ${plan && html`<p>${STAGES[plan.waits || plan.state === "accepted" ? plan.state : "accepted"]}</p>`}
      ${plan && plan.of !== key && html`<p>It is a part of the plan for <${ItemLink} to=${plan.of} />.</p>`}
    <//>
    ${choice &&
    html`<${Confirm} title="${key}: ${choice.label}?" label=${choice.label} ...${form}
      onClose=${() => setChoice(null)}><p>${choice.text}</p><//>`}`;
}
