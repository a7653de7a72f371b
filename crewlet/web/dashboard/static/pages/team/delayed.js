// An agent's tasks that wait for their time.

import { useGet } from "../../api.js";
import { ActButton, Failure, Rows, Section, Time } from "../../components.js";
import { html } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { sentNote } from "../../states.js";
import { useRemembered } from "../../visits.js";

const REFRESH = { every: 10 };
const SHOWN = 10;

function Task({ task: { handle, id, text, sender, due_at: due, expires_at: expires } }) {
  const sent = ([{ note }]) => note || sentNote(`${nameOf(handle)} has the message`, [handle]);
  const cancelled = ([{ note }]) => note || "The message is cancelled";
  return html`<li class="row">
    <div class="grow">
      <p dir="auto">${text}</p>
      <p class="muted small">
        Due <${Time} at=${due} short />${expires && html`, expires <${Time} at=${expires} short />`}
        ${sender && ` · from ${nameOf(sender)}`}
      </p>
    </div>
    <span class="actions">
      <${ActButton} verb="task.reschedule" args=${{ handle, id, delay_s: 0 }} label="Send now"
        name="Send now: ${text}" done=${sent} />
      <${ActButton} verb="task.cancel" args=${{ handle, id }} label="Cancel the message" danger
        name="Cancel the message: ${text}" confirm="Cancel this message?" done=${cancelled}>
        <p dir="auto">${text}</p>
      <//>
    </span>
  </li>`;
}

export function DelayedTasks({ handle }) {
  const [shown, setShown] = useRemembered("delayed", SHOWN);
  const { data, error } = useGet("/delayed-tasks", { handle }, REFRESH);
  if (!data?.rows.length) return html`<${Failure} error=${error} />`;
  const more = data.rows.length > shown &&
    html`<button type="button" class="link" onClick=${() => setShown(shown * 4)}>Show more</button>`;
  return html`<${Section} title="Delayed messages" count=${data.rows.length} actions=${more}>
    <${Rows}>${data.rows.slice(0, shown).map((task) => html`<${Task} key=${task.id} task=${task} />`)}<//>
  <//>`;
}
