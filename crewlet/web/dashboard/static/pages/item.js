// One item of the tracker: its text, its live thread and its facts.

import { useOperator } from "../api.js";
import { Card, Facts, Link, SeatLink, Time } from "../components.js";
import { readRows, useReading } from "../domains.js";
import { counted, money, number } from "../format.js";
import { html, useState } from "../lib.js";
import { useNews } from "../live.js";
import { href } from "../router.js";
import { ITEM_PARTS } from "../routes.js";
import { ItemThread, Text } from "./parts/item-thread.js";
import { DomainPage } from "./parts/served.js";
import { Status, statusOf, useSeats } from "./parts/status.js";
import { useConversation } from "./parts/thread.js";
import { Answer, ChangeItem } from "./parts/work-forms.js";
import { Due, ItemLink, Priority, State, commas } from "./parts/work.js";

const COMMENTS = 100;
const LATEST_CHANGES = 20; // what GET /work/KEY includes
const MORE_CHANGES = 500;
const TURNS = 50;
const NEWS_MS = 500;

const PARTS = await Promise.all(ITEM_PARTS.map((file) => import(`./parts/${file}.js`)));

function Related({ title, items, children }) {
  if (!items.length) return null;
  const line = (other) => html`<li key=${other.key}>
    <span><${ItemLink} to=${other.key} /> <bdi>${other.title}</bdi></span>
    <${State} state=${other.state} />
  </li>`;
  return html`<${Card} title=${title}>
    <ul class="plain related">${items.map(line)}</ul>
    ${children}
  <//>`;
}

function Side({ item, seats }) {
  // Only agents have a page.
  const seat = (handle) => (seats.has(handle) ? html`<${SeatLink} handle=${handle} />` : handle);
  const each = (values, render) => (values.length ? commas(values.map(render)) : null);
  const turns = html`<a href=${href("conversations", `tracker:${item.key}`)}>
    ${counted(item.cost.turns, "turn")}
  </a>`;
  const facts = [
    ["Assignee", item.assignee ? seat(item.assignee) : "none"],
    ["Priority", html`<${Priority} priority=${item.priority} />`],
    ["Project", html`<a href=${href("work", { project: item.project })}>${item.project}</a>`],
    item.due && ["Due", html`<${Due} item=${item} />`],
    ["Labels", each(item.labels, (label) => html`<a href=${href("work", { label })}>${label}</a>`)],
    ["Followers", each(item.followers, seat)],
    ["References", each(item.references, (url) => html`<${Link} url=${url} />`)],
    ["Filed", html`<${Time} at=${item.opened_at} /> by <bdi>${item.opened_by}</bdi>`],
    ["Changed", html`<${Time} at=${item.changed_at} /> by <bdi>${item.changed_by}</bdi>`],
    item.cost.turns > 0 && ["Cost", html`${money(item.cost.cost_usd)} in ${turns}`],
  ];
  return html`<div class="stack aside">
    <${Card}><${Facts} items=${facts} /><//>
    ${PARTS.map(({ Aside }) => Aside && html`<${Aside} item=${item} />`)}
    <${Related} title="Blocked by" items=${item.blocked_by} />
    <${Related} title="Blocks" items=${item.blocks} />
    <${Related} title="Part of" items=${item.parent ? [item.parent] : []} />
    <${Related} title="Parts" items=${item.children}>
      ${item.child_count > item.children.length &&
      html`<a href=${href("work", { parent: item.key })}>All ${number(item.child_count)} parts</a>`}
    <//>
  </div>`;
}

async function readItem(read, key, wanted) {
  const path = `/work/${encodeURIComponent(key)}`;
  const item = await read(path, { comments: COMMENTS });
  const before = async (comments_before, comments) =>
    (await read(path, { comments_before, comments })).comments;
  let comments = item.comments;
  while (comments.length < wanted.comments && comments[0]?.number > 1) {
    const earlier = await before(comments[0].number, COMMENTS);
    if (!earlier.length) break;
    comments = [...earlier, ...comments];
  }
  const question = async ({ comment }) =>
    comments.find((one) => one.number === comment) ?? (await before(comment + 1, 1))[0];
  const questions = await Promise.all(item.questions.map(question));
  const paging = { field: "changes", count: wanted.changes, cursor: "since" };
  const history = wanted.changes ? await readRows(read, `${path}/history`, {}, paging) : null;
  return { item, comments, questions, history };
}

function distinct(all, keyOf) {
  return [...new Map(all.map((one) => [keyOf(one), one])).values()];
}

function Activity({ data: { item, comments, questions, history }, more, conversation, answer }) {
  const earlier = item.comment_count - comments.length;
  const moreChanges = history ? history.more : item.history.length >= LATEST_CHANGES;
  const changes = [...(history?.rows ?? []), ...item.history];
  const added = PARTS.flatMap(({ useEntries }) => useEntries?.(item) ?? []);
  return html`<h2 class="activity">Activity</h2>
    ${(earlier > 0 || moreChanges) &&
    html`<div class="actions">
      ${earlier > 0 &&
      html`<button type="button" class="link" onClick=${more("comments", COMMENTS)}>
        Show earlier comments (${number(earlier)})
      </button>`}
      ${moreChanges &&
      html`<button type="button" class="link" onClick=${more("changes", MORE_CHANGES)}>
        Show more changes
      </button>`}
    </div>`}
    <${ItemThread} item=${item} conversation=${conversation} answer=${answer} added=${added}
      comments=${distinct([...questions, ...comments], (one) => one.number)}
      changes=${distinct(changes, (one) => `${one.position} ${one.field}`)} />`;
}

export default function Item({ params: { key } }) {
  const [wanted, setWanted] = useState({ comments: COMMENTS, changes: 0 });
  const [dialog, setDialog] = useState(null);
  const [operator, seats] = [useOperator(), useSeats()];
  const name = `tracker:${key.toUpperCase()}`;
  const variant = [wanted, useNews(name, NEWS_MS)];
  const result = useReading("tracker", key, (read) => readItem(read, key, wanted), { variant });
  const item = result.data?.item;
  const conversation = useConversation(item ? `tracker:${item.key}` : name, TURNS);
  const more = (what, count) => () => setWanted({ ...wanted, [what]: wanted[what] + count });
  const change = html`<button type="button" onClick=${() => setDialog({ Form: ChangeItem })}>
    Change state or assignee
  </button>`;
  const answer = (question) => setDialog({ Form: Answer, question });
  const about = item && html`<${State} state=${item.state} />
    <${Status} status=${statusOf(item, { ...conversation, seats })} />`;
  return html`<div class="item-page">
    <${DomainPage} domain="tracker" title=${item ? `${item.key}: ${item.title}` : key}
      about=${about} actions=${operator && item && change} of=${result} servedLast>
      ${(data) => html`<div class="with-aside item">
        <${Side} item=${item} seats=${seats} />
        <div class="stack">
          ${item.body && html`<${Text} text=${item.body} />`}
          <${Activity} data=${data} more=${more} conversation=${conversation} answer=${answer} />
        </div>
      </div>`}
    <//>
    ${dialog && item &&
    html`<${dialog.Form} item=${item} question=${dialog.question}
      onClose=${() => setDialog(null)} />`}
  </div>`;
}
