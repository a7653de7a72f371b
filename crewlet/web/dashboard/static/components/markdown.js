// Markdown as elements. HTML in the text stays text, an image from elsewhere becomes a link, and
// only artifacts and http and https addresses are linked.
// Every pattern is bounded, so that the time stays linear in the text.

import { domains } from "../domains.js";
import { h, html, useMemo } from "../lib.js";
import { href } from "../router.js";
import { Link } from "./text.js";

const MAX_DEPTH = 10;
const MAX_COLUMNS = 50;

const FENCE = /^\s{0,12}(`{3,100}(?![^`]*`)|~{3,100})/;
const HEADING = /^ {0,3}(#{1,6})[ \t](.*)/s;
const RULE = /^ {0,3}([-*_])(?: {0,3}\1){2,200} {0,20}$/;
const QUOTE = /^ {0,3}> ?/;
const BULLET = /^( {0,3})([-*+]|\d{1,9}[.)])[ \t]{1,4}/;
const ARTIFACT = /^#\/artifacts\/[0-9a-f]{16}$/;
const UNDERLINE = /^(?:={2,200}|-{2,200}) {0,20}$/;

const ADDRESS = String.raw`(?:[^\s()]|\([^\s()]{0,200}\)){1,2000}`;
const INLINE = new RegExp(
  [
    String.raw`\\(?<escaped>[!-/:-@[-\x60{-~])`,
    String.raw`(?<ticks>\x60{1,3})(?<code>[^\x60].{0,1000}?)\k<ticks>`,
    String.raw`\[\[(?<page>[^[\]\n|]{1,300})(?:\|(?<label>[^[\]\n]{0,300}))?\]\]`,
    String.raw`(?<image>!?)\[(?<text>[^[\]]{0,500})\]\((?<url>${ADDRESS})(?: "[^"]{0,200}")?\)`,
    String.raw`<(?<angled>https?://[^\s<>]{1,2000})>`,
    String.raw`(?<bare>\bhttps?://[^\s<>]{0,2000}[^\s<>.,;:!?)\]'"*_])`,
    String.raw`(?<stars>\*{1,3}|~~)(?<starred>[^\s*~].{0,500}?)(?<![\s*])\k<stars>`,
    String.raw`(?<!\w)(?<bars>_{1,3})(?<barred>[^\s_].{0,500}?)(?<!\s)\k<bars>(?!\w)`,
    String.raw`(?<![\w/-])(?<key>(?<project>[A-Z][A-Z0-9]{1,9})-\d{1,12})(?![\w-])`,
  ].join("|"),
  "gs",
);

/** The form in which a link names a heading. */
export function slug(text) {
  return text.toLowerCase().match(/[\p{L}\p{N}]+/gu)?.join("-") ?? "";
}

function emphasis(mark, children) {
  if (mark === "~~") return h("del", null, children);
  if (mark.length === 3) return h("strong", null, h("em", null, children));
  return h(mark.length === 2 ? "strong" : "em", null, children);
}

/** An empty path names the artifact's only file. */
function attachment(url, text, isImage) {
  const picture = isImage && h("img", { class: "attached", src: `.${url.slice(1)}/0/`, alt: text });
  return h("a", { href: url }, picture || text);
}

function span(found, context) {
  const { escaped, code, page, label, image, text, url, angled, bare, key, project } = found.groups;
  const inner = { ...context, depth: context.depth + 1 };
  const mark = found.groups.stars ?? found.groups.bars;
  if (escaped) return escaped;
  if (code) return h("code", null, code);
  if (mark) return emphasis(mark, inline(found.groups.starred ?? found.groups.barred, inner));
  if (context.inLink) return found[0];
  if (page) return context.pageLink?.(page.replace(/\\$/, ""), label) ?? found[0];
  if (key && !context.projects.includes(project)) return key;
  if (key) return h("a", { href: href("work", key) }, key);
  if (angled ?? bare) return h(Link, { url: angled ?? bare });
  if (ARTIFACT.test(url)) return attachment(url, text, image);
  if (url.startsWith("#") && context.pageLink) return context.pageLink(url, text);
  if (!/^https?:\/\//i.test(url)) return (!image && context.fileLink?.(url, text)) || found[0];
  const shown = inline(text || url, { ...inner, inLink: true });
  return h(Link, { url }, image ? ["Image: ", shown] : shown);
}

function inline(text, context) {
  if (context.depth > MAX_DEPTH) return text;
  const parts = [];
  let end = 0;
  for (const found of text.matchAll(INLINE)) {
    parts.push(text.slice(end, found.index), span(found, context));
    end = found.index + found[0].length;
  }
  return [...parts, text.slice(end)];
}

/** Return the index of the first line from `start` on that fails `test`. */
function endOf(lines, start, test) {
  let end = start;
  while (end < lines.length && test(lines[end], end)) end++;
  return end;
}

// Each of the block readers returns [element, index of the next line], or nothing.

function fenced(lines, at) {
  const fence = FENCE.exec(lines[at])?.[1];
  if (!fence) return null;
  const closes = (line) => line.startsWith(fence) && !line.replaceAll(fence[0], "");
  const end = endOf(lines, at + 1, (line) => !closes(line.trim()));
  return [html`<pre tabindex="0">${lines.slice(at + 1, end).join("\n")}</pre>`, end + 1];
}

function indented(lines, at) {
  const end = endOf(lines, at, (line) => /^( {4}|\t)/.test(line));
  const code = lines.slice(at, end).map((line) => line.replace(/^( {4}|\t)/, ""));
  return end > at && [html`<pre tabindex="0">${code.join("\n")}</pre>`, end];
}

function heading(lines, at, context) {
  const [, marks, title] = HEADING.exec(lines[at]) ?? [];
  const underlined = !marks && UNDERLINE.test(lines[at + 1] ?? "");
  if (!marks && !underlined) return null;
  const size = marks?.length ?? (lines[at + 1][0] === "=" ? 1 : 2);
  const text = title ?? lines[at];
  // A screen reader expects levels without gaps, below those of the dashboard's own headings.
  const { sizes, below } = context;
  while (sizes.at(-1) >= size) sizes.pop();
  sizes.push(size);
  const props = { class: `size-${size}`, "data-section": slug(text), tabindex: -1 };
  const tag = `h${Math.min(6, below + sizes.length)}`;
  return [h(tag, props, inline(text, context)), at + (marks ? 1 : 2)];
}

function rule(lines, at) {
  return RULE.test(lines[at]) && [h("hr", null), at + 1];
}

function quote(lines, at, context) {
  const end = endOf(lines, at, (line) => QUOTE.test(line));
  const inside = lines.slice(at, end).map((line) => line.replace(QUOTE, ""));
  return end > at && [h("blockquote", null, blocks(inside, context)), end];
}

function list(lines, at, context) {
  const first = BULLET.exec(lines[at]);
  if (!first) return null;
  const numbered = (bullet) => /\d/.test(bullet[2]);
  const items = [];
  let next = at;
  for (let bullet = first; bullet && numbered(bullet) === numbered(first); ) {
    const [{ length: width }, { length: indent }] = bullet;
    const inside = (line) => !line.trim() || line[0] === "\t" || line.search(/\S/) >= indent + 2;
    const end = endOf(lines, next + 1, inside);
    const margin = new RegExp(`^(\t| {0,${width}})`);
    const head = lines[next].slice(width).replace(/^\[ \] /, "☐ ").replace(/^\[x\] /i, "☑ ");
    const rest = lines.slice(next + 1, end).map((line) => line.replace(margin, ""));
    items.push(h("li", null, blocks([head, ...rest], context)));
    next = end;
    bullet = BULLET.exec(lines[next] ?? "");
  }
  const start = numbered(first) ? parseInt(first[2], 10) : null;
  return [h(numbered(first) ? "ol" : "ul", { start }, items), next];
}

function cellsOf(line) {
  const inside = line.trim().replace(/^\||(?<!\\)\|$/g, "");
  return inside.split(/(?<!\\)\|/).map((cell) => cell.trim().replaceAll("\\|", "|"));
}

function startsTable(lines, at) {
  if (!lines[at].includes("|") || !lines[at + 1]?.includes("|")) return false;
  const marks = cellsOf(lines[at + 1]);
  return marks.length <= MAX_COLUMNS && marks.every((cell) => /^:?-+:?$/.test(cell));
}

function table(lines, at, context) {
  if (!startsTable(lines, at)) return null;
  const end = endOf(lines, at + 2, (line) => line.includes("|"));
  const right = cellsOf(lines[at + 1]).map((mark) => (/^-+:$/.test(mark) ? "number" : null));
  const cell = (tag) => (text, n) => h(tag, { class: right[n] }, inline(text, context));
  const row = (tag) => (line) => h("tr", null, cellsOf(line).map(cell(tag)));
  const element = html`<div class="wide" tabindex="0">
    <table>
      <thead>${row("th")(lines[at])}</thead>
      <tbody>${lines.slice(at + 2, end).map(row("td"))}</tbody>
    </table>
  </div>`;
  return [element, end];
}

function paragraph(lines, at, context) {
  const starts = (line) => [FENCE, HEADING, QUOTE, BULLET, RULE].some((one) => one.test(line));
  const goesOn = (line, n) => line.trim() && !starts(line) && !startsTable(lines, n);
  const end = endOf(lines, at + 1, goesOn);
  return [h("p", { dir: "auto" }, inline(lines.slice(at, end).join("\n"), context)), end];
}

const READERS = [fenced, indented, rule, quote, list, heading, table, paragraph];

function blocks(lines, outer) {
  if (outer.depth > MAX_DEPTH) return h("p", null, lines.join("\n"));
  const context = { ...outer, depth: outer.depth + 1 };
  const elements = [];
  for (let at = 0; (at = endOf(lines, at, (line) => !line.trim())) < lines.length; ) {
    let read;
    READERS.find((reader) => (read = reader(lines, at, context)));
    elements.push(read[0]);
    at = read[1];
  }
  return elements;
}

/** `pageLink(target, label)` renders a `[[link]]`, and must keep its identity between renders.
 *  So must `fileLink(url, label)`, which may render a link to a relative path.
 *  `below` is the level of the heading that the text stands under. `wrapped` joins lines. */
export function Markdown({ text, pageLink, fileLink, below = 2, wrapped = false }) {
  const projects = domains.use().tracker;
  return useMemo(() => {
    const context = { pageLink, fileLink, projects: projects ?? [], below, sizes: [], depth: 0 };
    const elements = blocks(text.split(/\r?\n/), context);
    return h("div", { class: wrapped ? "markdown wrapped" : "markdown" }, elements);
  }, [text, pageLink, fileLink, projects]);
}
