// The dialog that answers a question on an item.

import { Confirm, TextField, notify } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { useWrite } from "../../domains.js";
import { html, useState } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { itemPath } from "./work.js";

export function Answer({ item, question, onClose }) {
  const write = useWrite("tracker");
  const [chosen, choose] = useState("");
  async function run(values) {
    await write("POST", `${itemPath(item.key)}/comments`, { ...values, answers: question.number });
    notify(`Answered ${nameOf(question.by)}`);
  }
  const option = (choice) =>
    html`<label class="check">
      <input type="radio" name="choice" value=${choice} checked=${choice === chosen}
        onChange=${() => choose(choice)} />${choice || "In my own words"}
    </label>`;
  const title = `Answer ${nameOf(question.by)}`;
  return html`<${Confirm} title=${title} label="Answer" run=${run} onClose=${onClose}>
    <div class="question"><${Markdown} text=${question.text} /></div>
    ${question.options &&
    html`<div class="options" role="radiogroup" aria-label="Options">
      ${[...question.options, ""].map(option)}
    </div>`}
    <${TextField} label="Your answer" name="text" rows=${3} required=${!chosen} />
  <//>`;
}
