// The inbox's row for the tasks of one seat that ended badly.

import { Avatar, Name, Prose, Time } from "../../components.js";
import { counted } from "../../format.js";
import { html } from "../../lib.js";
import { href } from "../../router.js";
import { capital, word } from "../../words.js";
import { Fold } from "./requests.js";

/** The node's phrase, with the names that the dashboard has. */
const plain = (text) => capital(text.replace(/^a task\b/, "a message").replace(/ in chat:.*$/, " in a chat"));

function Task({ task: { turn_id: id, at, how, start, reason } }) {
  return html`<div>
    <p class="entry-head">
      <a href=${href("turns", id)}><bdi>${plain(start.text)}</bdi> ${word("ending", how)}</a>
      <${Time} at=${at} ago />
    </p>
    ${reason && html`<p class="muted" dir="auto"><${Prose} text=${reason} /></p>`}
  </div>`;
}

export function UnfinishedRow({ row: { id, handle, tasks, count, fix } }) {
  const lineOf = (task) => `${task.start.text} ${task.how} ${task.reason}`;
  const lines = tasks.map(lineOf);
  const distinct = tasks.filter((task, index) => lines.indexOf(lineOf(task)) === index);
  return html`<li class="row tall" data-id=${id}>
    <${Avatar} name=${handle} />
    <div class="request bad">
      <p class="entry-head">
        <span><b><${Name} handle=${handle} /></b> left ${counted(count, "message")} unfinished</span>
      </p>
      ${distinct.map((task) => html`<${Task} key=${task.turn_id} task=${task} />`)}
      <p class="muted small">Open one to see what happened. This row goes by itself after 24 hours.</p>
      <${Fold} class="details" head="Technical details"><${Prose} text=${fix} />.<//>
    </div>
  </li>`;
}
