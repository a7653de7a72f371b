// Reads a listing page by page, and the footer that loads older rows.

import { get, useGet } from "../../api.js";
import { Failure } from "../../components.js";
import { counted } from "../../format.js";
import { html, useEffect, useMemo, useState } from "../../lib.js";
import { useNews } from "../../live.js";
import { recall, remember } from "../../visits.js";

const PAGE = 100;
const NEWS_MS = 2000;
const EVERY_MS = 15_000;

/** Combine the coverage of several answers. A node's worst report counts. */
export function coverageOf(...answers) {
  const parts = answers.map((answer) => answer?.coverage).filter(Boolean);
  if (!parts.length) return null;
  const badness = (node) => (node.answered ? (node.error ? 1 : 0) : 2);
  const nodes = new Map();
  for (const node of parts.flatMap((part) => part.nodes)) {
    if (!nodes.has(node.id) || badness(node) > badness(nodes.get(node.id))) {
      nodes.set(node.id, node);
    }
  }
  return { nodes: [...nodes.values()], complete: parts.every((part) => part.complete) };
}

/** Like `useGet`, but `data` has the rows of all pages so far and `more()` reads the next. */
export function usePages(path, filter) {
  const query = { ...filter, limit: PAGE };
  const first = useGet(path, query);
  /** @type {State<Attempt & { after?: Json, pages?: Json[] }>} */
  const [stored, setStored] = useState({});
  // Older pages continue one first page, so they are read again after a new one.
  const older = first.data && stored.after === first.data ? stored : {};
  const data = useMemo(() => {
    if (!first.data) return undefined;
    const pages = [first.data, ...(older.pages ?? [])];
    const rows = pages.flatMap((page) => page.rows);
    return { rows, cursor: pages.at(-1).cursor, coverage: coverageOf(...pages) };
  }, [first.data, older.pages]);
  async function more() {
    if (older.busy || !data.cursor) return;
    const kept = { after: first.data, pages: older.pages ?? [] };
    setStored({ ...kept, busy: true });
    remember(path, Math.max(recall(path) ?? 0, kept.pages.length + 1));
    const next = await get(path, { ...query, cursor: data.cursor }).then(
      (page) => ({ ...kept, pages: [...kept.pages, page] }),
      (error) => ({ ...kept, error }),
    );
    setStored((now) => (now.after === kept.after ? next : now));
  }
  const lacksPages = (older.pages?.length ?? 0) < (recall(path) ?? 0) && !older.error;
  useEffect(() => void (data && lacksPages && more()), [data]);
  const paged = Boolean(recall(path));
  return { ...first, data, more, paged, busy: older.busy, moreError: older.error };
}

/** Like `usePages`, for a list that follows what agents do. A new first page would discard the older
 *  ones, so the list stands still once it has those. */
export function useLivePages(path, filter) {
  const pages = usePages(path, filter);
  const news = useNews("", NEWS_MS);
  useEffect(() => {
    if (pages.paged) return undefined;
    if (news) pages.reload();
    const timer = setInterval(() => document.hidden || pages.reload(), EVERY_MS);
    return () => clearInterval(timer);
  }, [news, pages.paged]);
  return pages;
}

export function More({ of, noun }) {
  const { rows, cursor } = of.data;
  if (!rows.length && !cursor) return null;
  return html`<${Failure} error=${of.moreError} />
    <div class="more">
      <span class="muted" role="status">
        ${cursor ? `The newest ${counted(rows.length, noun)}` : counted(rows.length, noun)}
      </span>
      ${cursor &&
      html`<button type="button" aria-busy=${of.busy} onClick=${of.more}>
        ${rows.length ? "Load older" : "Search further back"}
      </button>`}
    </div>`;
}
