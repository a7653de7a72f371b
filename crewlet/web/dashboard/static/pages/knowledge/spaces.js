// The pages of a space as a tree, and the search of all pages.

import { useOperator } from "../../api.js";
import { Card, CheckFilter, Empty, Filters, SelectFilter, Table } from "../../components.js";
import { Icon, Page, Person, TextFilter, Time, marked } from "../../components.js";
import { domains, readRows, useReading } from "../../domains.js";
import { counted, number } from "../../format.js";
import { groupBy, html, useEffect, useRef } from "../../lib.js";
import { href, navigate } from "../../router.js";
import { useRemembered } from "../../visits.js";
import { NewPage, pagePath } from "./page-editor.js";
import { DomainPage, SearchNotes } from "../parts/served.js";

const PAGES = 2000;
const HITS = 50;
const OPEN_UP_TO = 100;
const REFRESH_S = 5;

/** The visible rows, each parent before its children. A page whose parent is absent is a root. */
function rowsOf(pages, isOpen) {
  const ids = new Set(pages.map((page) => page.id));
  const below = groupBy(pages, (page) => (ids.has(page.parent) ? page.parent : null));
  const walk = (parent, depth) =>
    (below.get(parent) ?? []).flatMap((page) => [
      { page, depth, branch: below.has(page.id) },
      ...(isOpen(page.id) ? walk(page.id, depth + 1) : []),
    ]);
  return walk(null, 0);
}

function Tree({ title, pages, more, showMore }) {
  const [chosen, setChosen] = useRemembered(`open ${title}`, {});
  const isOpen = (id) => chosen[id] ?? pages.length <= OPEN_UP_TO;
  const toggle = ({ id, title: name }) =>
    html`<button type="button" class="twisty" aria-expanded=${isOpen(id)}
      aria-label="Pages below ${name}"
      onClick=${() => setChosen({ ...chosen, [id]: !isOpen(id) })} />`;
  const name = ({ page, depth, branch }) => html`<div class="step" style=${{ "--depth": depth }}>
    ${branch ? toggle(page) : html`<span class="twisty" />`}
    <span class="label">
      ${depth > 0 && html`<span class="unseen">Level ${depth + 1}: </span>`}
      <a href=${href("pages", page.id)}>${page.title}</a>
    </span>
  </div>`;
  const person = (handle) => handle && html`<${Person} handle=${handle} plain />`;
  const minor = (heading, width, cell) => ({ title: heading, width, cell, minor: true });
  const columns = [
    { title: "Page", cell: name },
    pages.some((page) => page.owner) && minor("Owner", "9rem", ({ page }) => person(page.owner)),
    minor("Changed by", "9rem", ({ page }) => person(page.by)),
    minor("Changed", "9rem", ({ page }) => html`<${Time} at=${page.edited} ago />`),
  ];
  return html`<${Card} title=${title}>
    <${Table} label=${title} columns=${columns} rows=${rowsOf(pages, isOpen)} windowed
      rowKey=${({ page }) => page.id} />
    ${more &&
    html`<div class="more">
      <span class="muted">The first ${number(pages.length)} by title</span>
      <button type="button" onClick=${showMore}>Show more</button>
    </div>`}
  <//>`;
}

/** A snippet is Markdown on one line, where its marks only hinder reading. */
function withoutMarks(snippet) {
  return snippet
    .replace(/\[([^[\]]*)\]\([^\s()]*\)/g, "$1")
    .replace(/\[\[|\]\]|\*\*|`/g, "")
    .replace(/(^| )(#{1,6}|>|\|[-:|]*)(?= |$)/g, "");
}

function Hits({ found: { hits, matched, indexing }, text }) {
  const hit = ({ id, page, snippet, edited }) => html`<li key=${id}>
    <a href=${href("pages", id)}>${marked(page, text)}</a>
    <span class="muted"> · <${Time} at=${edited} /></span>
    <p dir="auto">${marked(withoutMarks(snippet), text)}</p>
  </li>`;
  const title = hits.length === HITS ? `The best ${HITS} pages` : counted(hits.length, "page");
  const partial = hits.length > 0 && matched === "some";
  return html`<${SearchNotes} indexing=${indexing} partial=${partial} />
    ${hits.length
      ? html`<${Card} title=${title}><ol class="plain hits">${hits.map(hit)}</ol><//>`
      : html`<${Card}><${Empty} title="No pages match">Try fewer or other words.<//><//>`}`;
}

function NoPages({ query: { space, title, trashed }, complete }) {
  const mayWrite = useOperator();
  if (!complete) return html`<${Empty} title="No pages in what could be read" />`;
  if (title) {
    const link = href("pages", { tab: "new", space, title });
    const write = html`<a class="button" href=${link}>Write it</a>`;
    return html`<${Empty} title="No page has this title" actions=${mayWrite && write}>
      <a href=${href("pages", { text: title })}>Search for ${title}</a>
    <//>`;
  }
  if (trashed) return html`<${Empty} title="The trash is empty" />`;
  return html`<${Empty} icon="file-text" title="No pages yet">
    Pages are what the company knows. Agents read and write them too.
  <//>`;
}

/** The pages that a link may mean. The node also knows the titles that they had before. */
async function readLinked(read, { space, title, whole }) {
  const missing = (error) => ([400, 404].includes(error.status) ? [] : Promise.reject(error));
  const spaces = space ? [space] : (await read("/pages/spaces")).spaces.map(({ key }) => key);
  for (const wanted of [whole, title].filter(Boolean)) {
    const find = (key) => read(pagePath(`${key}/${wanted}`), { max_bytes: 1 }).catch(missing);
    const rows = (await Promise.all(spaces.map(find))).flat();
    if (rows.length) return { rows };
  }
  return readRows(read, "/pages", { space, title }, { field: "pages", count: PAGES });
}

async function readPages(read, query, count) {
  const { space, text, title, trashed } = query;
  function listing() {
    if (text) return read("/pages/search", { query: text, space, limit: HITS });
    if (title) return readLinked(read, query);
    return readRows(read, "/pages", { space, trashed }, { field: "pages", count });
  }
  const [{ spaces }, found] = await Promise.all([read("/pages/spaces"), listing()]);
  return { spaces, found };
}

function Listing({ query }) {
  const [count, setCount] = useRemembered("pages", PAGES);
  const load = (read) => readPages(read, query, count);
  const result = useReading("pages", query, load, { variant: count, every: REFRESH_S });
  const spaces = useRef([]);
  spaces.current = result.data?.spaces ?? spaces.current;
  const named = query.title && result.data?.found.rows;
  const only = named?.length === 1 && href("pages", named[0].id, { section: query.section });
  useEffect(() => {
    if (only) navigate(only, { replace: true });
  }, [only]);
  const options = spaces.current.map(({ key, pages }) => [key, `${key} (${number(pages)})`]);
  const controls = html`<${Filters}>
    <${TextFilter} name="text" label="Search" placeholder="Words or a question" />
    <${SelectFilter} name="space" label="Space" options=${options} />
    ${!query.text && html`<${CheckFilter} name="trashed" label="Trash" />`}
  <//>`;
  function content({ found }) {
    if (query.text) return html`<${Hits} found=${found} text=${query.text} />`;
    if (!found.rows.length) {
      return html`<${Card}><${NoPages} query=${query} complete=${found.last.complete} /><//>`;
    }
    return [...groupBy(found.rows, (page) => page.space)].map(
      ([space, pages], index, all) => html`<${Tree} key=${space} title=${space} pages=${pages}
        more=${found.more && index === all.length - 1}
        showMore=${() => setCount(count + PAGES)} />`,
    );
  }
  const link = href("pages", { tab: "new", space: query.space });
  const write = html`<a class="button primary" href=${link}><${Icon} name="plus" />New page</a>`;
  return html`<${DomainPage} domain="pages" title="Pages" controls=${controls} of=${result}
    actions=${useOperator() && write}>
    ${content}
  <//>`;
}

export default function Spaces({ query }) {
  const [spaces, operator] = [domains.use().pages, useOperator()];
  if (query.tab !== "new" || !spaces || !operator) return html`<${Listing} query=${query} />`;
  return html`<div class="item-page">
    <${Page} title="New page"><${NewPage} spaces=${spaces} first=${query} /><//>
  </div>`;
}
