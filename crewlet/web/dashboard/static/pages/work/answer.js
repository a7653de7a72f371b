// The dialog that answers a question on an item.

import { Confirm, TextField, notify } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { html } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { AutomergeField, automergeOf, ofItem } from "./automerge.js";
import { itemPath } from "./work.js";

export function Answer({ item, question, onClose }) {
  function run({ text, choice, ...values }, { write }) {
    const answer = { text, choice, answers: question.number, ...automergeOf(values) };
    return write("POST", `${itemPath(item.key)}/comments`, answer);
  }
  const option = ({ values, set }) => (choice) =>
    html`<label class="check">
      <input type="radio" name="choice" checked=${choice === values.choice}
        onChange=${() => set("choice", choice)} />${choice || "In my own words"}
    </label>`;
  const fields = (form) => html`<div class="question"><${Markdown} text=${question.text} /></div>
    ${question.options &&
    html`<div class="options" role="radiogroup" aria-label="Options">
      ${[...question.options, ""].map(option(form))}
    </div>`}
    <${TextField} label="Your answer" name="text" rows=${3} required=${!form.values.choice} />
    <${AutomergeField} ...${ofItem(item.key)} />`;
  const isOpen = item.questions.some(({ comment }) => comment === question.number);
  const changed = !isOpen && { id: "answered", view: "This question has been answered meanwhile. Your text is kept." };
  return html`<${Confirm} title="Answer ${nameOf(question.by)} on ${item.key}" label="Answer" run=${run}
    changed=${changed}
    draft="answer ${item.key} ${question.number}" initial=${{ choice: "" }} onClose=${onClose}
    onDone=${() => notify(`Answered ${nameOf(question.by)}`)}>${fields}<//>`;
}
