// One item of the tracker: its text, its live thread and its facts.

import { readRows, useReading } from "../../domains.js";
import { number } from "../../format.js";
import { inbox } from "../../inbox.js";
import { html, useState } from "../../lib.js";
import { useNews } from "../../live.js";
import { href } from "../../router.js";
import { ITEM_PARTS } from "../../routes.js";
import { Answer } from "./answer.js";
import { ItemAutomerge } from "./automerge.js";
import { MERGE } from "./code.js";
import { Description, Links, Properties, Title } from "./item-fields.js";
import { ItemThread } from "./item-thread.js";
import { AskedWork, PartsWork, Work, useWork } from "./item-work.js";
import { DomainPage } from "../parts/served.js";
import { Status, statusOf, useSeats } from "./status.js";
import { useConversation } from "../parts/thread.js";

const COMMENTS = 100;
const LATEST_CHANGES = 20; // what GET /work/KEY includes
const MORE_CHANGES = 500;
const TURNS = 50;
const NEWS_MS = 500;

const PARTS = await Promise.all(ITEM_PARTS.map((file) => import(`./${file}.js`)));

function Side({ item }) {
  return html`<div class="stack aside">
    <${Properties} item=${item} />
    <${ItemAutomerge} item=${item} />
    <div class="stack links">
      ${PARTS.map(({ Aside }) => Aside && html`<${Aside} item=${item} />`)}
      <${Links} item=${item} />
    </div>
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
    ${conversation.page.data?.cursor &&
    html`<a class="small" href=${href("turns", { conversation: `tracker:${item.key}` })}>
      Earlier turns
    </a>`}
    <${ItemThread} item=${item} conversation=${conversation} answer=${answer} added=${added}
      comments=${distinct([...questions, ...comments], (one) => one.number)}
      changes=${distinct(changes, (one) => `${one.position} ${one.field}`)} />`;
}

export default function Item({ params: { key } }) {
  const [wanted, setWanted] = useState({ comments: COMMENTS, changes: 0 });
  const [question, setQuestion] = useState(null);
  const seats = useSeats();
  const name = `tracker:${key.toUpperCase()}`;
  const variant = [wanted, useNews(name, NEWS_MS)];
  const result = useReading("tracker", key, (read) => readItem(read, key, wanted), { variant });
  const item = result.data?.item;
  const conversation = useConversation(item ? `tracker:${item.key}` : name, TURNS);
  const more = (what, count) => () => setWanted({ ...wanted, [what]: wanted[what] + count });
  const status = item && statusOf(item, { ...conversation, seats });
  // The work may come from another conversation, such as a chat.
  const work = useWork(item, inbox.use().data?.rows ?? []);
  const rows = conversation.rows.filter((row) => work.merges.every(({ id }) => id !== row.id));
  const isRunning = conversation.turns.some((turn) => turn.outcome === "running");
  const busy = isRunning || rows.some((row) => row.tool === MERGE);
  return html`<div class="item-page">
    <${DomainPage} domain="tracker" title=${item ? `${item.key}: ${item.title}` : key}
      heading=${item && html`<${Title} item=${item} />`} of=${result}
      about=${status && html`<${Status} status=${status} />`}>
      ${(data) => html`<div class="with-aside item">
        <${Side} item=${item} />
        <div class="stack">
          <${Description} item=${item} />
          <${Work} item=${item} work=${work} busy=${busy} />
          <${PartsWork} item=${item} />
          <${AskedWork} item=${item} work=${work} />
          <${Activity} data=${data} more=${more} conversation=${{ ...conversation, rows }}
            answer=${setQuestion} />
        </div>
      </div>`}
    <//>
    ${question && item &&
    html`<${Answer} item=${item} question=${question} onClose=${() => setQuestion(null)} />`}
  </div>`;
}
