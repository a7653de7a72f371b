// The yes and the no to one commit, wherever it is shown.
//
// An `offer` is `{seat, branch, commit, key, title, request, conversation}`, as a row of /reviews has
// them. Without a `request`, the answer goes to the item `key`.

import { useGet } from "../../api.js";
import { Confirm, Name, RunButton, TextField, kept, notify } from "../../components.js";
import { html, useRef, useState } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { act } from "../../writes.js";
import { WordsSince, shownOf } from "../inbox/words.js";
import { AutomergeField, automergeOf, ofItem } from "./automerge.js";
import { itemPath } from "./work.js";

const REFRESH_S = 3;

/** What an offer is about. New words and new commits do not change it. */
export const subjectOf = ({ seat, branch }) => `${seat} ${branch}`;

/** Another commit or new words give another version. */
export const versionOf = ({ request, commit, listing }) => [request, commit, listing].join(" ");

export const nameOfWork = ({ key, branch }) => key || branch;

/** The node begins a review's title with the item's key. */
export const titleOf = ({ key, title = "" }) => title.replace(`${key}: `, "");

function answer(acting, { seat: handle, request, key, commit }, said) {
  if (request) return acting("run.answer", { handle, run_id: request, ...said });
  return acting("workspace.decide", { handle, of: key, commit, ...said });
}

/** Say yes to exactly this offer. */
export async function merge(offer) {
  try {
    return await answer(act, offer, { text: "yes", ...shownOf(offer.seat, offer.commit) });
  } catch (error) {
    if (error.code !== "outdated") throw error;
    throw new Error("Not merged: people have written about it since. Read that, and merge again.",
      { cause: error });
  }
}

/** The fields of a send-back. `place` has the `conversation` and the `handle` of the work. */
export function WhatMustChange(place) {
  return html`<${TextField} label="What must change?" name="words" rows=${3} required autofocus />
    <p class="muted small">Send back merges nothing. The agent gets your text, and makes a new version.</p>
    <${AutomergeField} work="the new version of the work" ...${place} />`;
}

/** What differs between the offer that a dialog was opened for and its review `now`, or null. */
function changeOf(offer, known, now) {
  if (!now) {
    const view = "This work no longer waits for a yes: it was merged, closed or sent back meanwhile.";
    return { id: "gone", view: `${view} Your text is kept.` };
  }
  const lineOf = ({ by, at, text }) => `${by} ${at} ${text}`;
  const words = now.words.filter((one) => !known.map(lineOf).includes(lineOf(one)));
  if (!words.length && now.commit === offer.commit) return null;
  const view = html`<b>New since you opened this</b>
    ${now.commit !== offer.commit &&
    html`<p><${Name} handle=${now.seat} /> has changed the work. Your text goes to the new version.</p>`}
    <${WordsSince} words=${words} />`;
  return { id: `${now.commit} ${now.listing}`, view };
}

/** It follows its branch, whose request is replaced whenever a person writes about the work. */
function SendBackForm({ offer: given, onClose }) {
  const [offer] = useState(given);
  const { seat, key, conversation } = offer;
  const reviews = useGet("/reviews", { of: key }, { every: REFRESH_S }).data?.rows;
  const now = reviews?.find((one) => subjectOf(one) === subjectOf(offer));
  const known = useRef(offer.words);
  known.current ??= now?.words;
  const { request, commit } = now ?? offer;
  const to = { seat, key, request, commit, isGone: Boolean(reviews && !now && key) };
  async function run({ words, to: chosen, ...values }, form) {
    const [target, more] = [JSON.parse(chosen), automergeOf(values)];
    if (!target.isGone) return answer(form.act, target, { text: `no: ${words.trim()}`, ...more });
    await form.act("workspace.refuse", { key });
    return form.write("PATCH", itemPath(key), { state: "doing", comment: words, ...more });
  }
  const name = nameOfWork(offer);
  const place = key ? ofItem(key) : { handle: seat, conversation };
  return html`<${Confirm} title="Send ${name} back to ${nameOf(seat)}" label="Send back"
    draft="send back ${subjectOf(offer)}" changed=${reviews && changeOf(offer, known.current, now)}
    run=${run} onDone=${() => notify(`Sent ${name} back to ${nameOf(seat)}`)} onClose=${onClose}>
    ${key && html`<p><bdi>${titleOf(offer)}</bdi></p>`}
    <input type="hidden" name="to" value=${JSON.stringify(to)} />
    <${WhatMustChange} ...${place} />
  <//>`;
}

const SendBackDialog = kept(SendBackForm);

function SendBack({ offer }) {
  const [open, setOpen] = useState(false);
  return html`<button type="button" data-key="s" onClick=${() => setOpen(true)}>Send back</button>
    ${open && html`<${SendBackDialog} offer=${offer} onClose=${() => setOpen(false)} />`}`;
}

/** The child, if there is one, stands in place of Send back. */
export function MergeButtons({ offer, children = null }) {
  const merged = () => notify(`You approved ${nameOfWork(offer)}. It merges next.`);
  return html`<${RunButton} class="primary" act="merge ${subjectOf(offer)} ${versionOf(offer)}"
      run=${() => merge(offer).then(merged)}>Merge<//>
    ${children || html`<${SendBack} offer=${offer} />`}`;
}
