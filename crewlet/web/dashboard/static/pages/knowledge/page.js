// One page of the knowledge base: its text at any version, its revisions and their diffs.

import { useOperator } from "../../api.js";
import { Card, Diff, Empty, Facts, Filters, Icon, IconButton, Person } from "../../components.js";
import { Confirm, Section, SelectFilter, Table, Time, notify, notifyFailure } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { readLatest, readRows, useReading } from "../../domains.js";
import { hasDraft } from "../../drafts.js";
import { number } from "../../format.js";
import { html, useEffect, useMemo, useRef, useState } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { href, navigate } from "../../router.js";
import { useRemembered } from "../../visits.js";
import { write } from "../../writes.js";
import { MoveOrPurge, RestoreFromTrash } from "./page-acts.js";
import { EditPage, pagePath } from "./page-editor.js";
import { linksOf, relativeLinksOf, titleOf } from "./page-links.js";
import { Author, DomainPage } from "../parts/served.js";
import { commas } from "../work/work.js";

const TABS = { text: "Text", revisions: "Revisions", diff: "Changes" };
const REVISIONS = 100;
const REFRESH_S = 5;

function Neighbours({ title, pages, shortened }) {
  if (!pages.length) return null;
  const line = ({ id, page }) => html`<li key=${id}><a href=${href("pages", id)}>${page}</a></li>`;
  return html`<${Section} title=${title}>
    <ul class="plain related">${pages.map(line)}</ul>
    ${shortened && html`<p class="muted">These are the first ${pages.length}.</p>`}
  <//>`;
}

function Side({ page }) {
  const seat = (handle) => html`<${Person} handle=${handle} />`;
  const facts = [
    ["Version", number(page.version)],
    ["Changed", html`<${Time} at=${page.edited} short />`],
    ["By", html`<${Author} by=${page.by} turn=${page.turn} />`],
    page.owner && ["Owner", seat(page.owner)],
    ["Review by", page.review_by],
    page.unreviewed && ["Unreviewed", "An agent has changed it"],
    page.followers.length > 0 && ["Followers", commas(page.followers.map(seat))],
  ];
  const children = page.children.map((child) => ({ ...child, page: titleOf(child.page) }));
  return html`<div class="stack aside">
    <${Facts} items=${facts} />
    <${Neighbours} title="Below this page" pages=${children}
      shortened=${page.shortened.includes("children")} />
    <${Neighbours} title="Linked from" pages=${page.backlinks}
      shortened=${page.shortened.includes("backlinks")} />
  </div>`;
}

function RestoreButton({ page: { id, latest_version: latest, trashed }, version }) {
  const [seen, setSeen] = useState(null);
  if (!useOperator() || trashed || version === latest) return null;
  const run = (_values, form) => form.write("PATCH", pagePath(id), { revert_to: version }, form.version);
  async function reread() {
    const now = await readLatest(pagePath(id), { max_bytes: 1 });
    const warning = `${nameOf(now.by)} has changed the page meanwhile. Restore again to replace that.`;
    return { values: {}, version: now.version, warning };
  }
  function done() {
    notify(`Restored the text of version ${version}`);
    navigate(href("pages", id));
  }
  return html`<button type="button" aria-label="Restore version ${version}"
      onClick=${() => setSeen(latest)}>Restore</button>
    ${seen &&
    html`<${Confirm} title="Restore version ${version}?" draft="restore ${id} ${version}"
      label="Restore" version=${seen} run=${run} reread=${reread} onDone=${done}
      onClose=${() => setSeen(null)}>
      <p>Its text becomes the next version. The title stays, and no version is lost.</p>
    <//>`}`;
}

function OldVersion({ page }) {
  return html`<div class="banner warn actions">
    <span class="grow">This is version ${page.version} of ${page.latest_version}.</span>
    <a class="button" href=${href("pages", page.id)}>Show the latest</a>
    <${RestoreButton} page=${page} version=${page.version} />
  </div>`;
}

function Text({ page, section }) {
  const pageLink = useMemo(() => linksOf(page), [JSON.stringify([page.space, page.links])]);
  const relativeLink = useMemo(() => relativeLinksOf(page), [pageLink]);
  /** @type {Ref<HTMLElement>} */
  const article = useRef();
  useEffect(() => {
    if (!section) return;
    /** @type {HTMLElement} */
    const heading = article.current.querySelector(`[data-section="${CSS.escape(section)}"]`);
    heading?.focus();
  }, [section]);
  return html`${page.version !== page.latest_version && html`<${OldVersion} page=${page} />`}
    <div class="with-aside">
      <article ref=${article}>
        ${page.body
          ? html`<${Markdown} text=${page.body} pageLink=${pageLink} relativeLink=${relativeLink}
              below=${1} wrapped />`
          : html`<${Empty}>This page has no text.<//>`}
      </article>
      <${Side} page=${page} />
    </div>`;
}

function Revisions({ page, revisions, showMore }) {
  const { id } = page;
  const addresses = new Map(revisions.rows.map((row) => [row.version, row.page]));
  function what({ changes, version, page: address }) {
    const before = addresses.get(version - 1) ?? address;
    const names = changes.join(", ").replaceAll("_", " ");
    return before === address ? names : html`${names}: <bdi>${before}</bdi> → <bdi>${address}</bdi>`;
  }
  const text = ({ version }) =>
    html`<a href=${href("pages", id, { version })}>Version ${version}</a>`;
  const diff = ({ version }) =>
    html`<a href=${href("pages", id, { tab: "diff", old: version - 1, new: version })}
      aria-label="Changes of version ${version}">Changes</a>${" "}
      <${RestoreButton} page=${page} version=${version} />`;
  const columns = [
    { title: "Version", cell: text, class: "nowrap" },
    { title: "When", cell: (row) => html`<${Time} at=${row.at} />` },
    { title: "Author", cell: (row) => html`<${Author} by=${row.by} turn=${row.turn} />` },
    { title: "What", cell: what },
    { title: "Note", cell: (row) => row.note && html`<bdi title=${row.note}>${row.note}</bdi>` },
    { title: html`<span class="unseen">Diff</span>`, cell: diff, class: "end" },
  ];
  return html`<${Card}>
    <${Table} label="Revisions" columns=${columns} rows=${revisions.rows}
      rowKey=${(row) => row.version} />
    ${revisions.more && html`<button type="button" onClick=${showMore}>Show older ones</button>`}
  <//>`;
}

function Changes({ diff }) {
  const title = diff.old ? `From version ${diff.old} to ${diff.new}` : `Version ${diff.new}`;
  return html`<${Card} title=${title}><${Diff} text=${diff.diff} /><//>`;
}

function Controls({ id, tab, latest }) {
  const link = ([name, text]) =>
    html`<a href=${href("pages", id, { tab: name })} aria-current=${name === tab ? "true" : null}>
      ${text}
    </a>`;
  const versions = Array.from({ length: Math.min(latest, 1000) }, (_, index) => latest - index);
  return html`<nav class="tabs" aria-label="Sections">${Object.entries(TABS).map(link)}</nav>
    ${tab === "diff" &&
    html`<${Filters} label="Versions to compare">
      <${SelectFilter} name="old" label="From" options=${[...versions, [0, "Nothing"]]}
        any="The text before" />
      <${SelectFilter} name="new" label="To" options=${versions} any="The latest" />
    <//>`}`;
}

function Above({ page }) {
  const step = ({ id, page: address }) =>
    html` / <a href=${href("pages", id)}>${titleOf(address)}</a>`;
  const { space, above } = page;
  return html`<a href=${href("pages", { space })}>${space}</a>${above.map(step)}`;
}

function Actions({ page }) {
  const { id, space, trashed } = page;
  const trash = () => write("PATCH", pagePath(id), { trashed: true }).catch(notifyFailure);
  const more = html`<${MoveOrPurge} key=${trashed} page=${page} />`;
  if (trashed) return html`${more}<${RestoreFromTrash} page=${page} />`;
  return html`<${IconButton} icon="trash" label="Move to the trash" onClick=${trash} />${more}
    <a class="button" href=${href("pages", { tab: "new", space, parent: id })}>New page below</a>
    <a class="button primary" href=${href("pages", id, { tab: "edit" })}>
      <${Icon} name="pencil" />${hasDraft(`page ${id}`) ? "Edit my draft" : "Edit"}
    </a>`;
}

async function readPage(read, id, tab, query, count) {
  const path = pagePath(id);
  const paging = { field: "revisions", count, cursor: "before" };
  const [page, revisions, diff] = await Promise.all([
    read(path, { text: { version: query.version }, edit: {} }[tab] ?? { max_bytes: 1 }),
    tab === "revisions" && readRows(read, `${path}/revisions`, {}, paging),
    tab === "diff" && read(`${path}/diff`, { old: query.old, new: query.new }),
  ]);
  return { page, revisions, diff };
}

export default function OnePage({ params: { id }, query: { section, ...query } }) {
  const operator = useOperator();
  const edits = operator && query.tab === "edit";
  const tab = edits ? "edit" : Object.hasOwn(TABS, query.tab) ? query.tab : "text";
  const [count, setCount] = useRemembered("revisions", REVISIONS);
  const load = (read) => readPage(read, id, tab, query, count);
  const result = useReading("pages", [id, query], load, { variant: count, every: REFRESH_S });
  // The title and the tabs stay while another tab loads.
  const known = useRef(null);
  known.current = result.data?.page ?? known.current;
  const head = known.current;
  const showMore = () => setCount(count + REVISIONS);
  const tabs = head && html`<${Controls} id=${id} tab=${tab} latest=${head.latest_version} />`;
  return html`<div class="item-page"><${DomainPage}
    domain="pages"
    title=${edits ? "Edit the page" : (head?.title ?? "Page")}
    actions=${operator && head && !edits && html`<${Actions} page=${head} />`}
    about=${head && html`<${Above} page=${head} />`}
    controls=${!edits && tabs}
    of=${result}
  >
    ${({ page, revisions, diff }) => html`
      ${page.trashed && html`<p class="banner warn">This page is in the trash.</p>`}
      ${edits && html`<${EditPage} page=${page} />`}
      ${tab === "text" && html`<${Text} page=${page} section=${section} />`}
      ${revisions &&
      html`<${Revisions} page=${page} revisions=${revisions} showMore=${showMore} />`}
      ${diff && html`<${Changes} diff=${diff} />`}
    `}
  <//></div>`;
}
