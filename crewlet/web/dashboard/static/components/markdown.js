// Markdown as elements, from the tokens of markdown-it. HTML in the text stays text, an image from
// elsewhere becomes a link, and only artifacts and http, https and mailto addresses are linked.

import { domains } from "../domains.js";
import { h, useMemo } from "../lib.js";
import { href } from "../router.js";
import MarkdownIt from "../vendor/markdown-it.js";
import { Link } from "./text.js";

const MAX_DEPTH = 40;
const ARTIFACT = /^#\/artifacts\/[0-9a-f]{16}$/;
const MAILTO = /^mailto:[^\s?]+$/i; // a query could hide a text or another recipient
const ITEM_KEY = /(?<![\w/-])([A-Z][A-Z0-9]{1,9}-\d{1,12})(?![\w-])/;
const PAGE_LINK = /\[\[((?:[^[\]\n]|\[[^[\]\n]{0,100}\]){1,600}?)\]\]/y;
const BOXES = { "[ ] ": "☐ ", "[x] ": "☑ " };

const parser = new MarkdownIt({ html: false, linkify: true });
parser.disable("reference"); // it would hide a line such as `[tests]: failed`
parser.validateLink = () => true; // `link` decides, and shows the others as they were written
parser.normalizeLink = (url) => url;
parser.inline.ruler.before("link", "page_link", (state, silent) => {
  PAGE_LINK.lastIndex = state.pos;
  const found = PAGE_LINK.exec(state.src);
  if (!found || PAGE_LINK.lastIndex > state.posMax) return false;
  if (!silent) state.push("page_link", "", 0).content = found[1];
  state.pos += found[0].length;
  return true;
});

/** The form in which a link names a heading. */
export function slug(text) {
  return text.toLowerCase().match(/[\p{L}\p{N}]+/gu)?.join("-") ?? "";
}

/** Turn the list of opening and closing tokens into nodes of `{token, children}`. */
function treeOf(tokens) {
  const path = [{ children: [] }];
  for (const token of tokens.flatMap((one) => (one.type === "inline" ? one.children : one))) {
    const node = { token, children: [] };
    if (token.nesting >= 0) path[Math.min(path.length, MAX_DEPTH) - 1].children.push(node);
    if (token.nesting > 0) path.push(node);
    if (token.nesting < 0) path.pop();
  }
  return path[0].children;
}

const textOf = ({ token, children }) => token.content + children.map(textOf).join("");

function words(text, { inLink, projects }) {
  const isItem = (part, at) => at % 2 && !inLink && projects.includes(part.split("-")[0]);
  const parts = text.split(ITEM_KEY);
  return parts.map((part, at) => (isItem(part, at) ? h("a", { href: href("work", part) }, part) : part));
}

/** The parser drops the cells for which a table has no column. */
function surplusCells({ token, children }, { lines }) {
  if (children[0]?.token.tag !== "td") return [];
  const cells = lines[token.map[0]].replace(/^[\s>]*\|?/, "").split(/(?<!\\)\|/);
  return cells.slice(children.length).filter((cell) => cell.trim()).map((cell) => h("td", null, cell));
}

function link(node, context) {
  const isImage = node.token.type === "image";
  const url = node.token.attrGet(isImage ? "src" : "href");
  const label = isImage ? node.token.content : render(node.children, { ...context, inLink: true });
  if (context.inLink) return label;
  if (ARTIFACT.test(url)) {
    // An empty path names the artifact's only file.
    const picture = isImage && h("img", { class: "attached", src: `.${url.slice(1)}/0/`, alt: label });
    return h("a", { href: url }, picture || label);
  }
  if (/^https?:\/\//i.test(url)) {
    const shown = textOf(node) ? label : url;
    return h(Link, { url }, isImage ? ["Image: ", shown] : shown);
  }
  if (node.token.markup) return label; // a bare address, such as one of e-mail
  if (!isImage && MAILTO.test(url)) return h("a", { href: url, title: url }, label);
  return (!isImage && context.relativeLink?.(url, label)) || [isImage && "!", "[", label, `](${url})`];
}

/** A screen reader expects levels without gaps, below those of the dashboard's own headings. */
function heading(node, context) {
  const { sizes, below } = context;
  const size = Number(node.token.tag[1]);
  while (sizes.at(-1) >= size) sizes.pop();
  sizes.push(size);
  const props = { class: `size-${size}`, "data-section": slug(textOf(node)), tabindex: -1 };
  return h(`h${Math.min(6, below + sizes.length)}`, props, render(node.children, context));
}

/** `- [x] Done` gets a box. */
function tick({ children: [paragraph] }) {
  const first = paragraph?.children[0]?.token;
  const box = first?.type === "text" && BOXES[first.content.slice(0, 4).toLowerCase()];
  if (box) first.content = box + first.content.slice(4);
}

/** One word after the opening fence is the language. More may be the text's first line. */
const headOf = ({ info }) => (/\S\s+\S/.test(info) ? `${info.trim()}\n` : "");

function element(node, context) {
  const { token } = node;
  const inside = (props = null) => h(token.tag, props, render(node.children, context));
  switch (token.type) {
    case "text":
      return words(token.content, context);
    case "softbreak":
      return context.wrapped ? " " : h("br", null);
    case "code_inline":
      return h("code", null, token.content);
    case "fence":
    case "code_block":
      return h("pre", { tabindex: 0 }, headOf(token) + token.content.replace(/\n$/, ""));
    case "page_link":
      return (!context.inLink && context.pageLink?.(token.content)) || `[[${token.content}]]`;
    case "link_open":
    case "image":
      return [link(node, context), token.attrGet("title") && ` "${token.attrGet("title")}"`];
    case "heading_open":
      return heading(node, context);
    case "paragraph_open":
      return inside({ dir: "auto" });
    case "ordered_list_open":
      return inside({ start: token.attrGet("start") ?? 1 });
    case "list_item_open":
      tick(node);
      return inside();
    case "table_open":
      return h("div", { class: "wide", tabindex: 0 }, inside());
    case "tr_open":
      return h("tr", null, render(node.children, context), surplusCells(node, context));
    case "th_open":
    case "td_open":
      return inside({ class: token.attrGet("style")?.endsWith("right") ? "number" : null });
    default:
      return token.tag ? inside() : token.content;
  }
}

const render = (nodes, context) => nodes.map((node) => element(node, context));

/** `pageLink(text)` renders `[[text]]`, and `relativeLink(url, label)` may render a link to a
 *  section or a path. Both must keep their identity between renders.
 *  `below` is the level of the heading that the text stands under. `wrapped` joins lines. */
export function Markdown({ text, pageLink, relativeLink, below = 2, wrapped = false }) {
  const projects = domains.use().tracker;
  return useMemo(() => {
    const context = { pageLink, relativeLink, projects: projects ?? [], below, wrapped, sizes: [] };
    const lines = (text ?? "").split(/\r\n?|\n/);
    const tokens = parser.parse(text ?? "", {});
    // The parser drops what lies too deep, and may drop the rest with it.
    const elements = tokens.some((one) => one.level >= MAX_DEPTH)
      ? h("pre", { tabindex: 0 }, text)
      : render(treeOf(tokens), { ...context, lines });
    return h("div", { class: wrapped ? "markdown wrapped" : "markdown" }, elements);
  }, [text, pageLink, relativeLink, projects]);
}
