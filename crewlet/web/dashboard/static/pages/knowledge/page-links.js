// Turns `[[space/Title#Section|label]]` into a link.

import { slug } from "../../components/markdown.js";
import { domains } from "../../domains.js";
import { html } from "../../lib.js";
import { decoded, href } from "../../router.js";

/** After a space, `#` belongs to a title such as `Issue #12`, as in `markup.py`. */
function split(target) {
  const [, name, section = ""] = /^(.*?)(?:(?<!\s)#(\S.*))?$/s.exec(target);
  return [name.trim(), slug(section)];
}

/** The parts of the text between `[[` and `]]`. */
function partsOf(text) {
  const [, target, label] = /^([^|]*?)(?:\\?\|(.*))?$/s.exec(text);
  const [name, section] = split(target);
  return { name, section, shown: label?.trim() || target };
}

/** Split `space/Title`. A title can have a slash too, so only a known space counts as one. */
function addressOf(name, own) {
  const [, first = "", rest] = /^([^/]*)\/(.*)$/s.exec(name) ?? [];
  const space = first.trim().toLowerCase();
  const known = space === own || domains.get().pages?.includes(space);
  return known ? { space, title: rest.trim() } : { space: own, title: name };
}

/** A link that the list of pages resolves. A title may itself have `|` or `#`, so that list first
 *  tries the `whole` text. */
export function linkByTitle(text, space) {
  const { name, section, shown } = partsOf(text);
  if (!name) return shown;
  const whole = name !== text.trim() && addressOf(text.trim(), space).title;
  return html`<a href=${href("pages", { ...addressOf(name, space), section, whole })}>${shown}</a>`;
}

/** Return the renderer of a page's links. The node has resolved `page.links` through renames. */
export function linksOf(page) {
  const plain = (name) => {
    const { space, title } = addressOf(name, page.space);
    return `${space}/${title.toLowerCase().split(/\s+/).join(" ")}`;
  };
  const resolved = new Map(page.links.map((link) => [plain(link.text), link.id]));
  return (text) => {
    const { name, section, shown } = partsOf(text);
    const id = name ? resolved.get(plain(name)) : page.id;
    if (id) return html`<a href=${href("pages", id, { section })}>${shown}</a>`;
    if (id === undefined || name !== text.trim()) return linkByTitle(text, page.space);
    return html`<span class="missing">${shown} (no such page)</span>`;
  };
}

/** The title that an import gives the Markdown file at a relative path, as in `markup.py`. */
function titleOfFile(path) {
  const found = /^(?!\/)([^:?]+)\.(?:md|markdown)$/i.exec(path);
  const [stem, folder] = (found?.[1] ?? "").split("/").reverse();
  return /^(_?index|readme)$/i.test(stem) ? folder : stem;
}

/** Return the renderer of `[label](#section)` and `[label](Title.md)`. It gives nothing unless that
 *  leads to a page. */
export function relativeLinksOf(page) {
  const resolved = new Map(page.links.map((link) => [link.text.toLowerCase(), link.id]));
  return (url, label) => {
    const [path, section] = split(decoded(url));
    const id = path ? resolved.get(titleOfFile(path)?.toLowerCase()) : page.id;
    return id && html`<a href=${href("pages", id, { section })}>${label.length ? label : path}</a>`;
  };
}

/** The title in `space/Title`. */
export function titleOf(address) {
  return address.slice(address.indexOf("/") + 1);
}
