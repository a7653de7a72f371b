// The work on an item: its branch, verdict and diff, and the buttons that decide on it.

import { get, useGet, useLoad, useOperator } from "../../api.js";
import { Failure, Icon, Link, Name, Prose, Section } from "../../components.js";
import { counted } from "../../format.js";
import { isMine } from "../../inbox.js";
import { html } from "../../lib.js";
import { Changes, DiffAt, publicationOf } from "./code.js";
import { Quotes } from "../inbox/merge-facts.js";
import { ReviewWords, WordsSince } from "../inbox/words.js";
import { AgentWords, Fold } from "../inbox/requests.js";
import { ReviewButtons, WorkButtons } from "./review.js";
import { Sentence } from "./sentence.js";
import { UndoButton } from "./undo.js";
import { ItemLink, commas, isOpen, isUnmerged, itemPath } from "./work.js";

const REFRESH_S = 3;
const PART_REFRESH_S = 15;
const TONES = { passed: "good", merged: "good", failed: "bad" };

/** The item's branches. A viewer may not read code, and gets none. */
export function useBranches(key, every, query = {}, variant = null) {
  const path = useOperator() && key ? `${itemPath(key)}/branches` : null;
  return useLoad(path, () => get(path, query), { every, variant });
}

/** The merges among `rows` whose very commit the page shows. */
export function useWork(item, rows) {
  const result = useBranches(item?.key, REFRESH_S);
  const branches = result.data?.rows ?? [];
  const isShown = (row) => branches.some((work) => isMergeOf(row, work));
  return { result, branches, merges: rows.filter((row) => isMine(row) && isShown(row)) };
}

function isMergeOf(row, { seat, head }) {
  const asked = publicationOf(row);
  return row.handle === seat && asked?.commit === head && !asked.tree;
}

function Verdict({ work: { check, sent_back: back } }) {
  if (!check) return html`<p class="muted">No check has judged this commit.</p>`;
  const hasWarning = check.obstacle || check.doubt || check.skipped;
  const tone = (!hasWarning && TONES[check.verdict]) || "warn";
  const times = back === 1 ? "once" : `${back} times`;
  return html`<div class="banner verdict ${tone}">
    <${Icon} name=${tone === "good" ? "circle-check" : "circle-alert"} tone=${tone} />
    <span><${Sentence} text=${check.text} />${back > 0 && ` It failed its check ${times} before.`}</span>
  </div>`;
}

/** The verdict on a part, for the page of its goal. */
export function PartVerdict({ part }) {
  const { data } = useBranches(part.state !== "todo" && part.key, PART_REFRESH_S);
  const check = data?.rows[0]?.check;
  if (!check && !(data && part.state === "done")) return null;
  if (data.rows[0]?.state === "undone") return html`<span class="status small warn">undone</span>`;
  const judged = check && !check.skipped ? check.verdict : "not checked";
  const verdict = part.state === "done" && data.rows.some(isUnmerged) ? "not merged" : judged;
  const waits = verdict === "passed" && data.rows[0].merges;
  return html`<span class="status small ${(!waits && TONES[verdict]) || "warn"}">
    ${waits ? "not merged yet" : verdict}
  </span>`;
}

export function PullRequest({ work: { pull_request: url, waits_for: wait, state } }) {
  if (!url && state !== "submitted") return null;
  const name = url ? `Pull request ${url.split("/").pop()}` : "The work";
  return html`<p class="muted">
    <${Link} url=${url}>${name}<//>${wait && html` waits for <${Prose} text=${wait} />`}
  </p>`;
}

/** A branch has only the words that its request quotes. If it leaves some out, its review has all.
 *  The review also says whether the work has changed since a refusal. Without a request, only the
 *  review's `listing` tells the node which words were shown. */
function BranchWords({ item, work }) {
  const isUnasked = work.mergeable && !work.request;
  const path = work.not_quoted || work.words?.some((one) => one.is_no || isUnasked) ? "/reviews" : null;
  const reviews = useGet(path, { of: work.request || item.key }, { every: REFRESH_S }).data?.rows;
  const review = path && reviews?.find(({ branch }) => branch === work.branch);
  if (review) return html`<${ReviewWords} review=${review} />`;
  return html`<${WordsSince} words=${work.words} notQuoted=${work.not_quoted} />`;
}

function Branch({ item, work, merge, hasDiff = true }) {
  const { seat, branch, head, commits, commit_count: count, file_count: files, check } = work;
  const commit = ({ id, subject }) =>
    html`<li><code>${id.slice(0, 7)}</code> <bdi>${subject}</bdi></li>`;
  return html`<div class="branch">
    <p class="muted">
      <${Name} handle=${seat} /> · <code>${branch}</code> · ${counted(files, "file")}
    </p>
    ${!isOpen(item.state) && isUnmerged(work) && !work.approved &&
    html`<p class="banner warn">
      <span>
        <b>Not merged.</b> ${item.key} is closed, and its work stays on <code>${branch}</code>.
        ${check?.verdict === "passed" && work.merges && " Reopen it to merge that work."}
      </span>
    </p>`}
    ${(check || files > 0) && html`<${Verdict} work=${work} />`}
    ${work.mergeable && item.assignee !== seat && work.state === "withdrawn" &&
    html`<p class="muted">
      <${Name} handle=${seat} /> had finished this work when the item was taken from it. You can still merge it.
    </p>`}
    <${Quotes} quotes=${check?.quotes} />
    <${BranchWords} item=${item} work=${work} />
    ${work.reason && html`<p class="muted">Reason for the merge: <${Sentence} text=${work.reason} />.</p>`}
    ${work.mergeable &&
    html`<${AgentWords} handle=${seat} id=${merge?.id} latest=${work.answer} />`}
    <${PullRequest} work=${work} />
    ${work.unpushed && html`<p class="banner warn">Not pushed: ${work.unpushed}.</p>`}
    <div class="folds">
      ${check?.output &&
      html`<${Fold} class="details" head="Output of the check">
        <pre class="json" tabindex="0">${check.output}</pre>
      <//>`}
      ${count > 0 &&
      html`<${Fold} class="details" head=${counted(count, "commit")}>
        <ul class="plain">
          ${count > commits.length && html`<li class="muted">The latest ${commits.length}:</li>`}
          ${commits.map(commit)}
        </ul>
      <//>`}
    </div>
    ${files > 0 && hasDiff &&
    html`<${Changes} handle=${seat} of=${merge?.id ?? item.key} head=${head} />`}
  </div>`;
}

/** What colleagues were asked for. The inbox decides on it, because the item does not merge it. */
export function AskedWork({ item, work: { branches } }) {
  const rows = useBranches(item.key, REFRESH_S, { asked: true }).data?.rows ?? [];
  if (!rows.length) return null;
  // The item's key names one diff for each seat.
  const firstOf = ({ seat }) => [...branches, ...rows].find((one) => one.seat === seat && one.file_count);
  const branch = (work) => html`<${Branch} key=${work.branch} item=${item} work=${work}
    hasDiff=${firstOf(work) === work} />`;
  return html`<div class="item-work">
    <${Section} title="Asked of colleagues">
      ${rows.some((work) => work.state === "waiting") &&
      html`<p class="muted">The request to merge it is in the <a href="#/">inbox</a>.</p>`}
      ${rows.map(branch)}
    <//>
  </div>`;
}

/** A goal's diff follows the commits of its parts. It is read only while it is open. */
export function PartsWork({ item: { key, state, children } }) {
  const path = useOperator() && children.length > 0 ? `${itemPath(key)}/diff` : null;
  const found = useGet(path, { files: "false" }, { every: REFRESH_S }).data?.rows[0];
  const parts = found?.parts.filter((part) => part !== key) ?? [];
  if (!parts.length) return null;
  const unmerged = parts.filter((part) => found.unmerged.includes(part));
  const merged = parts.filter((part) => !unmerged.includes(part));
  const links = (keys) => commas(keys.map((part) => html`<${ItemLink} to=${part} />`));
  const undo = merged.length > 0 && html`<${UndoButton} item=${key} label="Undo what is merged" />`;
  return html`<${Section} title="Work of its parts" actions=${undo}>
    ${state !== "done" && unmerged.length > 0 && html`<p class="muted">Not merged yet: ${links(unmerged)}.</p>`}
    ${state === "done" && unmerged.length > 0 &&
    html`<p class="banner warn">
      <b>Not merged.</b> ${key} is closed, but the work of ${links(unmerged)} is not merged.
    </p>`}
    <${Fold} class="details" head="Show the combined diff of its parts">
      <${DiffAt} path=${path} version=${found.listing} />
    <//>
  <//>`;
}

/** `busy`: a request waits or a turn runs, and either may still merge the work. */
export function Work({ item, work: { result, branches, merges }, busy }) {
  const isFree = !busy || branches.some((work) => work.approved);
  const isReady = item.state === "review" || branches.some((work) => work.mergeable);
  const decides = useOperator() && isReady && isFree && !result.loading;
  if (!branches.length && !decides) return html`<${Failure} error=${result.error} />`;
  const offered = merges.length && branches.find((work) => isMergeOf(merges[0], work));
  const actions = merges.length
    ? html`<${WorkButtons} item=${item} work=${offered} request=${merges[0].id} />`
    : decides && html`<${ReviewButtons} item=${item} branches=${branches} />`;
  const undo = !actions && branches.some(({ state }) => state === "merged") &&
    html`<${UndoButton} item=${item.key} />`;
  const branch = (work) => html`<${Branch} key=${work.seat} item=${item} work=${work}
    merge=${merges.find((row) => isMergeOf(row, work))} />`;
  return html`<div class="item-work">
    <${Section} title=${branches.length ? "Changes" : "In review"} actions=${actions || undo}>
      ${actions && html`<p><span class="key">${item.key}</span> <b><bdi>${item.title}</bdi></b></p>`}
      <${Failure} error=${result.error} retry=${result.reload} />${branches.map(branch)}
    <//>
  </div>`;
}
