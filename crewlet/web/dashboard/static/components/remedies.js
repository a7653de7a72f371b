// The node's remedies (crewlet/common/remedies.py): a button for an act, and a link for a question.

import { get, useGet, useOperator } from "../api.js";
import { html, store } from "../lib.js";
import { href } from "../router.js";
import { capital } from "../words.js";
import { ActButton, Confirm } from "./acts.js";
import { SecretField } from "./fields.js";
import { notify } from "./notices.js";
import { useShown } from "./shown.js";
import { Prose } from "./text.js";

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

/** The node's note on a replay names the broker's subject. */
const DONE = { "dlq.replay": ({ replayed }) => replayed && "The message is sent again" };

/** Leave out the clauses of a sentence of the node that have a command. */
function withoutCommands(text) {
  const clauses = text.replaceAll(/ \(`crewlet [^`]+`\)/g, "").split(/(?=; |, or )/);
  return clauses.filter((one) => !one.includes("`crewlet ")).join("").replace(/^(; |, or )/, "");
}

/** The name of the key whose dialog is open. */
const keyToSet = store("");
const close = () => keyToSet.set("");
addEventListener("hashchange", close);

const ACTS = 200;

/** The latest act that has set any key. A key must be settable also if the history cannot be read. */
async function lastSetting() {
  const { rows } = await get("/events/details", { type: "operator_acted", limit: ACTS }).catch(() => ({ rows: [] }));
  const sets = (event) => event?.verb === "secret.set" && !event.refusal;
  return rows.map(({ event }) => event).find(sets) ?? {};
}

function KeyForm({ name }) {
  const shown = useShown(name, lastSetting, ({ id }) => id);
  async function run({ value }, form) {
    await shown.check(form, () => "Not set: another person or tab has just set a key, perhaps this one. Set it all the same?");
    return form.act("secret.set", { name, value });
  }
  return html`<${Confirm} title="Set ${name}" label="Set key" run=${run} onClose=${close} disabled=${!shown.data}
    onDone=${([{ note }]) => notify(`Set key: ${note}`)}>
    <${SecretField} label="Key" name="value"
      hint="This node stores it in the file .env beside the company file, in place of any earlier one." />
  <//>`;
}

/** It stands outside of the remedy, which vanishes whenever the held seat tries again. The key has
 *  no draft, so it would be lost. */
export function KeyDialog() {
  const name = keyToSet.use();
  return name && html`<${KeyForm} key=${name} name=${name} />`;
}

/** The advice may quote a provider, so only a key that the company uses gets a button. */
function SetKey({ label, name }) {
  const isUsed = useGet("/secrets").data?.rows.some((row) => row.name === name);
  if (!useOperator() || !isUsed) return null;
  return html`<button type="button" class="primary" onClick=${() => keyToSet.set(name)}>
    ${label}
  </button>`;
}

function Remedy({ remedy: { label, verb, args } }) {
  if (verb === "secret.set") return html`<${SetKey} label=${label} name=${args.name} />`;
  const link = PAGES.get(verb)?.(args);
  if (link) return html`<a class="button" href=${link}>${label}</a>`;
  const done = ([row]) => DONE[verb]?.(row) || `${label}: ${withoutCommands(row?.note ?? "") || "done"}`;
  const asks = verb === "dlq.drop" && { confirm: "Dismiss this message for good?", danger: true };
  return html`<${ActButton} verb=${verb} args=${args} label=${label} done=${done} ...${asks} />`;
}

/** The node's advice, for a place with the buttons of its `remedies`. They stand for its commands. */
export function Advice({ text, remedies = [], ...rest }) {
  const shown = remedies.length ? withoutCommands(text ?? "") : text;
  return shown && html`<p ...${rest}><${Prose} text=${capital(shown).replace(/\.?$/, ".")} /></p>`;
}

export function Remedies({ of: remedies = [], children = null }) {
  if (!remedies.length) return null;
  return html`<div class="actions">
    ${remedies.map((remedy) => html`<${Remedy} key=${remedy.command} remedy=${remedy} />`)}${children}
  </div>`;
}
