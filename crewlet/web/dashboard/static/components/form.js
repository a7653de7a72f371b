// The form of the dashboard. Each one has a draft, sends it once, and merges a later change.

import { discard, discardedOf, draftsOf, isOwn } from "../drafts.js";
import { html, isComposing, useContext, useEffect, useRef, useState } from "../lib.js";
import { nameOf } from "../roster.js";
import { restore, useSaving } from "../saving.js";
import { SEEN_MS } from "../steady.js";
import { capital } from "../words.js";
import { FormContext } from "./fields.js";
import { IsOrphan } from "./kept.js";
import { Failure } from "./layout.js";
import { excessOf } from "./limit.js";
import { Time } from "./text.js";

const UNSEEN = "Not sent yet: this has just changed. Read what is new, and send it again.";

function Clash({ clash: { id, mine, theirs, divisible }, label, by }) {
  const side = (value, text, lines) => html`<label class="side-choice">
    <span class="check"><input type="radio" name=${id} value=${value} required />${text}</span>
    ${lines && html`<span class="json">${lines.join("\n") || "(nothing)"}</span>`}
  </label>`;
  return html`<div class="clash" role="radiogroup" aria-label=${label}>
    <b>${label}</b>
    ${side("mine", "Keep mine", mine)}
    ${side("theirs", by ? `Keep that of ${nameOf(by)}` : "Keep theirs", theirs)}
    ${divisible && side("both", "Keep both")}
  </div>`;
}

function Clashes({ asks: { clashes, by }, labelOf }) {
  return html`<p class="banner warn" role="alert">
      Not saved yet: <b>${by ? nameOf(by) : "another person or tab"}</b> has changed the same.
      Choose what to keep. All other changes of you both are kept.
    </p>
    ${clashes.map((one) =>
      html`<${Clash} key=${one.id} clash=${one} label=${labelOf(one.field)} by=${by} />`)}`;
}

const link = (text, onClick) =>
  html`<button type="button" class="quiet" onClick=${onClick}>${text}</button>`;

/** Says where the form's text comes from, and what else there is. */
function DraftNotes({ form: { draft, restored, error, busy, reset } }) {
  const undone = !draft.at && discardedOf(draft.name);
  const resume = (other) => () => {
    restore(other);
    reset();
  };
  const offer = (other) => html`<p key=${other.key} class="draft-note">
    ${other.tab ? "Another tab has a draft" : "You have another draft"} of this, from${" "}
    <${Time} at=${other.at} ago />. ${link("Continue it here", resume(other))}
  </p>`;
  return html`${draft.unkept &&
    html`<p class="banner warn" role="alert">
      This browser's storage is full, so this draft is lost if you close the tab. Send or discard
      other drafts.
    </p>`}
    ${restored?.key === draft.key && html`<p class="draft-note">Your draft is restored.</p>`}
    ${draft.sent && !error && !busy &&
    html`<p class="draft-note">
      It was sent, but not confirmed. Send it again unchanged: it takes effect once.
    </p>`}
    ${undone &&
    html`<p class="draft-note" role="status">Discarded. ${link("Bring it back", resume(undone))}</p>`}
    ${draftsOf(draft.name).filter((other) => !isOwn(other)).map(offer)}`;
}

/** The first mistake that the browser does not find. Its `required` accepts a text of spaces. */
function mistakeIn(element) {
  for (const { name, required, value, dataset } of element.querySelectorAll("input, textarea")) {
    const why = required && !value.trim() ? "Write more than spaces." : excessOf(value, dataset);
    if (why) return Object.assign(new Error(why), { details: { field: name } });
  }
  return null;
}

/** The values of the lists. Their first entry, which is the default, may differ at a repeat. */
function chosenIn(element) {
  const lists = [...element.querySelectorAll("select[name], input[type=hidden]")];
  return Object.fromEntries(lists.map(({ name, value }) => [name, value]));
}

const ORPHANED = {
  id: "orphaned",
  view: "What this is about has been changed or settled since you opened it. Your text is kept.",
};

/** Returns what to show of a change, and whether it has only just appeared. */
function useChange(changed, { busy = false, draft }) {
  const isOrphan = useContext(IsOrphan);
  // The person's own write also changes the subject.
  const shown = busy || draft.sent ? null : changed || (isOrphan && ORPHANED) || null;
  const [seen, setSeen] = useState(null);
  useEffect(() => {
    const timer = shown && setTimeout(() => setSeen(shown.id), SEEN_MS);
    return () => clearTimeout(timer);
  }, [shown?.id]);
  return { view: shown?.view, isNew: Boolean(shown) && shown.id !== seen };
}

/** The children are fields (fields.js), or a function of the form's state that returns them.
 *
 *  - `draft` names the form and what it is about, and `title` says that in words.
 *  - `initial` has the first values by field. An edit also has the `version` that they are of, and
 *    `reread(was, typed)`, which returns the latest `{values, version, by, warning}`.
 *  - `run(values, {write, act, was, version, preview})` makes the form's writes with those two
 *    functions, and must make the same ones for the same arguments. Then `onDone(result, merged)`.
 *  - With `preview(values, {was, version, isRepeat})`, the first submit only shows its result in `Preview`.
 *    A form without fields shows that at once.
 *    If the write is outdated, a preview with another `listing` is shown again first.
 *  - `changed` is `{id, view}` while the subject differs from what the form was opened for.
 *  - A form that `stays` sends one message after another. With `enterSends`, Enter is enough.
 *  - `label` is the text of the button, and `tools` stand beside it. */
export function Form(props) {
  const { label, danger, disabled, enterSends, tools, onClose, Preview, children } = props;
  const form = useSaving(props);
  /** @type {Ref<HTMLFormElement>} */
  const element = useRef();
  const { draft, asks, error, note, busy } = form;
  const change = useChange(props.changed, form);
  useEffect(() => void (Preview && !children && !draft.preview && form.submit({})), []);
  // In a long dialog, the answer to Enter in its first field would be out of sight.
  useEffect(() => {
    element.current.querySelector(":scope > [role=alert]")?.scrollIntoView({ block: "nearest" });
  }, [error, note, asks]);
  function submitted(event) {
    event.preventDefault();
    const mistake = change.isNew ? new Error(UNSEEN) : mistakeIn(element.current);
    if (mistake) form.fail(mistake);
    else form.submit(Object.fromEntries(new FormData(element.current)), chosenIn(element.current));
  }
  function pressed(event) {
    const sends = event.ctrlKey || event.metaKey || (enterSends && !event.shiftKey);
    const isTyped = event.ctrlKey || event.metaKey || event.target.matches("textarea");
    if (event.key !== "Enter" || !sends || !isTyped || isComposing(event)) return;
    if (event.defaultPrevented || disabled) return;
    event.preventDefault();
    element.current.requestSubmit();
  }
  function discarded() {
    discard(draft);
    form.reset();
  }
  const inputOf = (field) => element.current?.querySelector(`[name="${CSS.escape(field)}"]`);
  function labelOf(field) {
    const input = inputOf(field);
    const text = input?.ariaLabel ?? input?.closest("label")?.querySelector("span")?.textContent;
    return text ?? capital(field);
  }
  const wrong = error?.details?.field;
  const isBeside = wrong && inputOf(wrong)?.closest(".field");
  const hides = Boolean(asks || draft.preview);
  const button = (text, onClick, look = "") =>
    html`<button type="button" class=${look} onClick=${onClick}>${text}</button>`;
  return html`<form ref=${element} class=${props.class} onSubmit=${submitted} onKeyDown=${pressed}>
    <${FormContext.Provider} value=${form}>
      <div class="fields" hidden=${hides}>
        ${typeof children === "function" ? children(form) : children}
      </div>
      ${change.view && html`<div class="banner warn changed" role="status">${change.view}</div>`}
      ${asks && html`<${Clashes} asks=${asks} labelOf=${labelOf} />`}
      ${!asks && draft.preview && html`<${Preview} ...${draft.preview} />`}
      ${note && html`<p class="banner warn" role="alert">${note}</p>`}
      <${Failure} error=${!isBeside && error} />
      <${DraftNotes} form=${form} />
      <div class="actions">
        ${!hides && tools}<span class="grow" />
        ${hides && children && button(asks ? "Back to my text" : "Back", form.back)}
        ${!hides && draft.at && !busy && button("Discard my text", discarded, "ghost")}
        ${onClose && !(hides && children) && button(draft.at ? "Keep as draft" : "Cancel", onClose)}
        <button class=${danger ? "danger" : "primary"} disabled=${disabled} aria-busy=${busy}
          aria-disabled=${change.isNew || null}>
          ${typeof label === "function" ? label(form) : label}
        </button>
      </div>
    <//>
  </form>`;
}
