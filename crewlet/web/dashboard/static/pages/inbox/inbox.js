// The first page: what waits for the person at this browser. Each row is settled in its place.

import { get, session, useLoad, useOperator } from "../../api.js";
import { Avatar, Empty, Failure, Icon, Loaded, Name, Page, Prose } from "../../components.js";
import { Rows, Section, Time, notify } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { inbox, isMine } from "../../inbox.js";
import { createContext, html, useContext, useEffect, useState } from "../../lib.js";
import { canNotify, notifying, toggleNotifications } from "../../frame/notifications.js";
import { href } from "../../router.js";
import { Hold, causeOf } from "../../states.js";
import { useRemembered } from "../../visits.js";
import { Alarm } from "./alarms.js";
import { Answer } from "../work/answer.js";
import { MERGE } from "../work/code.js";
import { PullRequest, useBranches } from "../work/item-work.js";
import { MergeRow, MergeSelected, showsAll } from "./merge-row.js";
import { Missing, Report } from "./report.js";
import { MergeButtons, subjectOf } from "../work/merging.js";
import { Request, WaitsForOthers, subjectOfRow } from "./requests.js";
import { MergeChased, ReviewButtons, WorkButtons } from "../work/review.js";
import { focusRow, useRowKeys } from "./row-keys.js";
import { useSeats } from "../work/status.js";
import { UnfinishedRow } from "./unfinished.js";
import { StateMark, itemPath } from "../work/work.js";

const SHOWN = 10;
const REFRESH_S = 10;
const MARKS = { unchanged: "no code changed", failed: "check failed" };

/** The result of `useReviews`. */
const Reviews = createContext(null);

const failed = (error) => notify(error.message, "bad");

/** Keeps the rows in the order in which they first appeared, so a replaced request keeps its place. */
function useFirstOrder(rows, keyOf) {
  const [places] = useState(() => new Map());
  for (const key of rows.map(keyOf)) if (!places.has(key)) places.set(key, places.size);
  return rows.toSorted((a, b) => places.get(keyOf(a)) - places.get(keyOf(b)));
}

/** A group that `isHistory` has the newest row first. One that `hasMerges` opens for Select all. */
function Group({ title, icon, rows: latest, Row, keyOf = (row) => row.id, hasMerges, isHistory }) {
  const [wanted, setShown] = useRemembered(title, SHOWN);
  const settled = useFirstOrder(latest, keyOf);
  const rows = isHistory ? latest : settled;
  const shown = showsAll.use() && hasMerges ? rows.length : wanted;
  const more = html`<button type="button" class="link show-more" aria-label="Show more: ${title}"
    onClick=${() => setShown(shown + 3 * SHOWN)}>Show more</button>`;
  return html`<${Section} title=${title} icon=${icon} count=${rows.length}
    actions=${rows.length > shown && more}>
    <${Rows}>${rows.slice(0, shown).map((row) => html`<${Row} key=${keyOf(row)} row=${row} />`)}<//>
  <//>`;
}

function AlarmRow({ row }) {
  return html`<${Alarm} alarm=${{ ...row, seat: row.handle }} />`;
}

/** A viewer gets no review, and nor does a request that has just ended. */
function RequestRow({ row }) {
  const { data, loading, error } = useContext(Reviews);
  if (row.need) return html`<${AskedRow} row=${row} />`;
  // The review may be older or newer than the row. The buttons answer the one that is shown.
  const review = row.tool === MERGE && data?.rows.find((one) => subjectOf(one) === subjectOfRow(row));
  if (review) {
    const offer = { ...review, conversation: row.conversation };
    const actions = html`<div class="actions"><${MergeButtons} offer=${offer} /></div>`;
    return html`<${MergeRow} row=${row} review=${review} mayAct=${isMine(row)}>
      ${isMine(row) ? actions : html`<${WaitsForOthers} row=${row} />`}
    <//>`;
  }
  if (row.tool === MERGE && !error && (loading || data?.ids.includes(row.id) === false)) {
    return html`<li class="row loading" data-id=${row.id}>Loading…</li>`;
  }
  return html`<li class="row tall" data-id=${row.id} data-subject=${subjectOfRow(row)}
    data-version=${row.id}>
    <${Avatar} name=${row.handle} /><${Request} row=${row} withSubject />
  </li>`;
}

function HeldRow({ row: { handle, code: state } }) {
  const seat = useSeats().get(handle) ?? {};
  return html`<li class="row tall">
    <${Avatar} name=${handle} />
    <div class="request">
      <p class="entry-head">
        <span>
          <a class="subject" href=${href("seats", handle)}><b><${Name} handle=${handle} /></b></a>
          ${" "}<span class="muted">· ${causeOf(state)}</span>
        </span>
      </p>
      <${Hold} seat=${seat} />
    </div>
  </li>`;
}

function ItemRow({ row: item, said = "", children = null }) {
  return html`<li class="row" data-id=${item.key} data-subject=${item.key} data-version=${item.version}>
    <${StateMark} state=${item.state} />
    <a class="grow subject" href=${href("work", item.key)}>
      <span class="key">${item.key}</span> <bdi>${item.title}</bdi>
    </a>
    <span class="muted">
      <${Name} handle=${item.changed_by} /> · <${Time} at=${item.changed_at} ago />
    </span>
    ${useOperator() && children && html`<div class="actions">${children}</div>`}
    ${said && html`<div class="said agent-words"><${Markdown} text=${said} /></div>`}
  </li>`;
}

function ReviewRow({ row: item }) {
  const read = useBranches(item.key, REFRESH_S, {}, item.version);
  const branches = read.data?.rows ?? [];
  const mark = MARKS[branches[0]?.check?.verdict] ?? (branches[0]?.unpushed && "not pushed");
  const ready = branches.find((work) => work.mergeable);
  const options = { every: REFRESH_S, variant: `${item.version} ${ready?.head}` };
  const result = useLoad(ready?.branch, () => get("/reviews", { of: item.key }), options);
  const [review] = result.data?.rows ?? [];
  const work = branches.find(({ branch, mergeable }) => mergeable && branch === review?.branch);
  if (work) {
    return html`<${MergeRow} row=${item.need} review=${review} mayAct>
      <div class="actions"><${WorkButtons} item=${item} work=${work} review=${review} /></div>
    <//>`;
  }
  if (read.loading || result.loading) {
    return html`<li class="row loading" data-id=${item.key}>Loading…</li>`;
  }
  return html`<${ItemRow} row=${item} said=${branches[0]?.answer}>
    ${branches[0] && html`<${PullRequest} work=${branches[0]} />`}
    ${mark && html`<span class="status warn">${mark}</span>`}
    ${read.error
      ? html`<${Failure} error=${read.error} retry=${read.reload} />`
      : html`<${ReviewButtons} item=${item} branches=${branches} />`}
  <//>`;
}

function AskedRow({ row: item }) {
  const [question, setQuestion] = useState(null);
  function read() {
    const { comment } = item.need;
    const query = { comments_before: comment + 1, comments: 1 };
    get(itemPath(item.key), query).then(({ comments }) => setQuestion(comments[0]), failed);
  }
  const { by } = item.questions.find(({ comment }) => comment === item.need.comment);
  return html`<li class="row tall" data-id=${item.key} data-subject=${item.key}
    data-version="${item.need.comment} ${item.need.commit}">
    <${Avatar} name=${by} />
    <div class="request warn">
      <div>
        <p class="entry-head">
          <span><b><${Name} handle=${by} /></b> has a question</span>
          <${Time} at=${item.changed_at} ago />
        </p>
        <a class="subject" href=${href("work", item.key)}>
          <span class="key">${item.key}</span> <bdi>${item.title}</bdi>
        </a>
      </div>
      <${Markdown} text=${item.need.question} />
      ${item.need.options.length > 0 &&
      html`<p class="said muted">Options: ${item.need.options.join(" | ")}</p>`}
      ${useOperator() && isMine(item.need) &&
      html`<div class="actions">
        <button type="button" class="primary" aria-label="Answer ${item.key}"
          onClick=${read}>Answer</button>
        ${item.need.commit && html`<${MergeChased} need=${item.need} />`}
      </div>`}
      ${question &&
      html`<${Answer} item=${item} question=${question} onClose=${() => setQuestion(null)} />`}
    </div>
  </li>`;
}

function NotifyButton() {
  const on = notifying.use();
  if (!canNotify) return null;
  const refused = "This browser blocks notifications. Allow them in its settings for this site.";
  const toggle = async () => (await toggleNotifications()) || notify(refused, "bad");
  return html`<button type="button" class="ghost" onClick=${toggle}>
    <${Icon} name=${on ? "bell" : "bell-off"} />${on ? "Notifications on" : "Notify me"}
  </button>`;
}

/** `first` is the id of the row that a notification's link or the search names. */
function groupsOf(data, first) {
  const requests = [...data.rows.filter((row) => row.kind !== "failed"), ...data.asked];
  const mine = (row) => isMine(row.need ?? row);
  const rank = (row) => Number((row.key ?? row.id) !== first);
  const keyOf = (row) => row.key ?? subjectOfRow(row);
  const group = (title, rows, Row, hasMerges = false) =>
    ({ title, rows: rows.toSorted((a, b) => rank(a) - rank(b)), Row, keyOf, hasMerges });
  return [
    group("Alarms", data.alarms, AlarmRow),
    group("Waiting for you", requests.filter(mine), RequestRow, true),
    group("Failed", data.rows.filter((row) => row.kind === "failed"), RequestRow),
    group("Unfinished in the last 24 hours", data.unfinished, UnfinishedRow),
    group("Agents that cannot work", data.held, HeldRow),
    ...data.added.map((one) => ({ ...one, icon: null })),
    group("Waiting for your review", data.review, ReviewRow, true),
    group("Stalled: comment on these, or reassign them", data.stalled, ItemRow),
    group(session.get().person ? "Assigned to you" : "Assigned to people", data.assigned, ItemRow),
    group("Without an assignee", data.unassigned, ItemRow),
    group("Waiting for others", requests.filter((row) => !mine(row)), RequestRow),
  ].filter((one) => one.rows.length);
}

/** One read serves all requests to merge. `data.ids` are those that it was made for. */
function useReviews(rows = []) {
  const ids = rows.filter((row) => row.tool === MERGE).map((row) => row.id);
  const load = async () => ({ ...(await get("/reviews")), ids });
  return useLoad(useOperator() && ids.length ? "reviews" : null, load, { variant: ids.join() });
}

/** Give the focus to the row that a link names, once that row has read its own data. */
function useLinkedRow(id) {
  useEffect(() => {
    if (!id) return undefined;
    const observer = new MutationObserver(look);
    function look() {
      const row = document.querySelector(`[data-id="${CSS.escape(id)}"]:not(.loading)`);
      if (!row) return;
      observer.disconnect();
      focusRow(row);
    }
    observer.observe(document.querySelector("main"), { subtree: true, childList: true });
    look();
    // A row that comes later must not take the focus from the one that the person has chosen.
    const ended = new AbortController();
    for (const type of ["keydown", "pointerdown"]) addEventListener(type, () => observer.disconnect(), ended);
    return () => {
      ended.abort();
      observer.disconnect();
    };
  }, [id]);
}

export default function Inbox({ query }) {
  const { person, login, role } = session.use();
  const result = inbox.use();
  const reviews = useReviews(result.data?.rows);
  useRowKeys();
  useLinkedRow(query.id);
  const mine = new Set(result.data?.rows.filter(isMine).map(subjectOfRow));
  const requested = reviews.data?.rows.filter((one) => mine.has(subjectOf(one))) ?? [];
  function groups(data) {
    const found = groupsOf(data, query.id);
    if (found.length) return found.map((one) => html`<${Group} key="${one.title} ${query.id}" ...${one} />`);
    if (Object.keys(data.missing).length) return null;
    const chat = html`<a class="button" href=${href("chat")}>Chat with an agent</a>`;
    return html`<${Empty} icon="inbox" title="Nothing waits for you" actions=${chat}>
      Approvals, questions, failures, alarms and work to review appear here.
    <//>`;
  }
  const isUnbound = !person && !login && role !== "viewer";
  const unbound = "For your own items, log in with `crewlet dashboard --person HANDLE`.";
  return html`<div class="column-page inbox">
    <${Page} title="Inbox" about=${isUnbound && html`<${Prose} text=${unbound} />`}
      actions=${html`<${NotifyButton} />`}>
      <${Missing} missing=${result.data?.missing} />
      <${Failure} error=${!result.error && reviews.error} retry=${reviews.reload} />
      <${MergeSelected} requested=${requested} />
      <${Reviews.Provider} value=${reviews}><${Loaded} of=${result}>${groups}<//><//>
      ${result.data && html`<${Report} now=${result.data} Group=${Group} />`}
      <p class="muted small">
        See also <a href=${href("approvals")}>earlier requests</a>,${" "}
        <a href=${href("dead-letters")}>failed messages</a> and <a href=${href("alarms")}>alarms</a>.
      </p>
    <//>
  </div>`;
}
