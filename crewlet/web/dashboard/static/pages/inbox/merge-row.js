// A merge in the inbox, and the bar that merges the selected ones.

import { Avatar, Failure, Name, RunButton, Time, notify } from "../../components.js";
import { counted } from "../../format.js";
import { html, store, useLayoutEffect } from "../../lib.js";
import { href } from "../../router.js";
import { WhilePaused } from "../team/held.js";
import { Changes } from "../work/code.js";
import { MergeFacts } from "./merge-facts.js";
import { merge, nameOfWork, subjectOf, titleOf, versionOf } from "../work/merging.js";
import { Fold } from "./requests.js";
import { Subject } from "../parts/subject.js";

const HOTKEYS = Object.entries({ J: "next", A: "merge or accept", S: "send back", D: "diff", X: "select" });

/** By subject, the reviews on the page that the person may merge. */
const shown = store(new Map());

/** By subject, the version that was selected. It counts only while the row shows that version. */
const selected = store(new Map());

/** By subject, `{version, message}` of a selected merge that the node has refused. */
const refused = store(new Map());

/** Whether the inbox shows all its merges, so that none is selected out of sight. */
export const showsAll = store(false);

const isSelected = (review) => selected.get().get(subjectOf(review)) === versionOf(review);

function change(map, subject, value) {
  const next = new Map(map.get());
  if (value) next.set(subject, value);
  else next.delete(subject);
  map.set(next);
}

function select(reviews, isOn) {
  for (const one of reviews) change(selected, subjectOf(one), isOn && versionOf(one));
}

/** `row` is that of the report. The children are its buttons, if it `mayAct`. */
export function MergeRow({ row, review, mayAct, children }) {
  const { request, key, seat, commit, base } = review;
  const [subject, version] = [subjectOf(review), versionOf(review)];
  useLayoutEffect(() => {
    if (mayAct) change(shown, subject, review);
    return () => shown.get().get(subject) === review && change(shown, subject, null);
  }, [subject, version, mayAct]);
  const isOutdated = selected.use().has(subject) && !isSelected(review);
  const refusal = refused.use().get(subject);
  const title = key
    ? html`<a class="subject" href=${href("work", key)}>
        <span class="key">${key}</span> <b><bdi>${titleOf(review)}</bdi></b>
      </a>`
    : html`<${Subject} conversation=${row.conversation} seat=${seat} otherwise=${review.title} />`;
  return html`<li class="row tall merge ${isSelected(review) ? "selected" : ""}"
    data-id=${request || row.id} data-subject=${subject} data-version=${version}>
    <div class="lead">
      <${Avatar} name=${seat} />
      ${mayAct &&
      html`<input type="checkbox" data-key="x" aria-label="Select ${nameOfWork(review)}"
        checked=${isSelected(review)} onChange=${(event) => select([review], event.target.checked)} />`}
    </div>
    <div class="request warn">
      <div>
        <p class="entry-head"><span>${title}</span><${Time} at=${row.since} ago /></p>
        <p class="muted small">
          <${Name} handle=${seat} />${request ? " wants to merge" : "'s work waits. You can merge"}
          ${" "}it into <code>${base}</code> (commit <code>${commit.slice(0, 7)}</code>)
        </p>
      </div>
      ${isOutdated &&
      html`<p class="banner warn">It has changed since you selected it. Read it, and select it again.</p>`}
      <${Failure} error=${refusal?.version === version && refusal} />
      <${MergeFacts} review=${review} />
      <${Fold} class="details" head="Show the diff" hotkey="d">
        <${Changes} handle=${seat} of=${request || key} head=${commit} />
      <//>
      ${mayAct && html`<${WhilePaused} handle=${seat} isMerge />`}
      ${children}
    </div>
  </li>`;
}

/** Each yes is for its own commit, so one that the node refuses stops no other. */
async function mergeAll(reviews) {
  const failed = [];
  for (const review of reviews) {
    change(refused, subjectOf(review), null);
    await merge(review).catch(({ message }) => {
      failed.push({ review, message });
      change(refused, subjectOf(review), { version: versionOf(review), message });
    });
    select([review], false);
  }
  const approved = `Approved ${reviews.length - failed.length} of ${counted(reviews.length, "merge")}.`;
  const lines = failed.map(({ review, message }) => `${nameOfWork(review)}: ${message}`);
  const waits = ({ review }) => shown.get().has(subjectOf(review));
  notify([approved, ...lines].join("\n"), failed.length ? "bad" : "good", () => failed.some(waits));
}

/** `requested` are the reviews of the person's requests, also of those that the page does not show. */
export function MergeSelected({ requested }) {
  selected.use();
  useLayoutEffect(() => () => {
    for (const one of [selected, refused]) one.set(new Map());
    showsAll.set(false);
  }, []);
  const all = [...new Map([...requested.map((one) => [subjectOf(one), one]), ...shown.use()]).values()];
  const chosen = all.filter(isSelected);
  const isAll = chosen.length === all.length;
  function toggle() {
    showsAll.set(true);
    select(all, !isAll);
  }
  if (all.length < 2 && !chosen.length) return null;
  return html`<div class="actions selection ${chosen.length ? "some" : ""}">
    <span class="grow muted small hotkeys">
      <span>Keys:</span>${HOTKEYS.map(([key, what]) => html`<span><kbd>${key}</kbd> ${what}</span>`)}
    </span>
    <button type="button" class="ghost" data-key="*" onClick=${toggle}>
      ${isAll ? "Select none" : `Select all ${all.length} merges`}
    </button>
    ${chosen.length > 0 &&
    html`<${RunButton} class="primary" data-key="m" act="merge the selected"
      run=${() => mergeAll(chosen)}>Merge ${chosen.length} selected<//>`}
  </div>`;
}
