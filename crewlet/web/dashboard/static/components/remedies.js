// The node's remedies (crewlet/common/remedies.py): a button for an act, and a link for a question.

import { useGet } from "../api.js";
import { html } from "../lib.js";
import { href } from "../router.js";
import { ActButton } from "./acts.js";
import { SecretField } from "./fields.js";

const PAGES = new Map(
  Object.entries({
    "dlq.show": ({ id }) => href("dead-letters", { letter: id }),
    "dlq.list": () => href("dead-letters"),
    "budget.ls": ({ handle }) => href("seats", handle, { edit: "budget" }),
    "run.ls": () => href("approvals"),
    "node.ls": () => href("fleet"),
    why: ({ handle }) => href("seats", handle),
  }),
);

/** The advice may quote a provider, so only a key that the company uses gets a button. */
function SetKey({ label, name }) {
  if (!useGet("/secrets").data?.rows.some((row) => row.name === name)) return null;
  return html`<${ActButton} verb="secret.set" args=${({ value }) => ({ name, value })} primary
    label=${label} confirm="Set ${name}">
    <${SecretField} label="Key" name="value"
      hint="This node stores it in the file .env beside the company file." />
  <//>`;
}

function Remedy({ remedy: { label, verb, args } }) {
  if (verb === "secret.set") return html`<${SetKey} label=${label} name=${args.name} />`;
  const link = PAGES.get(verb)?.(args);
  if (link) return html`<a class="button" href=${link}>${label}</a>`;
  const asks = verb === "dlq.drop" && { confirm: "Drop this message for good?", danger: true };
  return html`<${ActButton} verb=${verb} args=${args} label=${label} ...${asks} />`;
}

export function Remedies({ of: remedies = [] }) {
  if (!remedies.length) return null;
  return html`<div class="actions">
    ${remedies.map((remedy) => html`<${Remedy} key=${remedy.command} remedy=${remedy} />`)}
  </div>`;
}
