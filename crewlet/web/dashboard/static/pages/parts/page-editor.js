// Writes a new page, or edits one.

import { get } from "../../api.js";
import { notify } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { useWrite } from "../../domains.js";
import { html, useState } from "../../lib.js";
import { href, navigate } from "../../router.js";
import { Editor } from "./editor.js";
import { linkByTitle } from "./page-links.js";

export function pagePath(id) {
  return `/pages/${encodeURIComponent(id)}`;
}

function previewIn(space) {
  const pageLink = (target, label) => linkByTitle(target, label, space);
  return (body) => html`<${Markdown} text=${body} pageLink=${pageLink} below=${1} wrapped />`;
}

export function EditPage({ page }) {
  const write = useWrite("pages");
  const textOf = ({ title, body, version, by }) => ({ title, body, version, by });
  const reread = () => get(pagePath(page.id), { read_level: "linearizable" }).then(textOf);
  function save({ title, body }, base) {
    const change = { body, title: title === base.title ? undefined : title };
    return write("PATCH", pagePath(page.id), change, base.version);
  }
  function done(saved, merged) {
    if (saved) notify(merged ? "Saved, together with the changes made meanwhile" : "Saved");
    navigate(href("pages", page.id));
  }
  return html`<${Editor} name="page ${page.id}" label="Text" text=${textOf(page)} titled
    preview=${previewIn(page.space)} save=${save} reread=${reread} onDone=${done} />`;
}

/** `first` may have a `space`, a `parent` and a `title`. */
export function NewPage({ spaces, first: { parent, title = "", ...first } }) {
  const write = useWrite("pages");
  const [space, setSpace] = useState(first.space ?? spaces[0]);
  const save = (mine) =>
    write("POST", "/pages", { title: mine.title, body: mine.body, space, parent });
  const done = (saved) => navigate(saved ? href("pages", saved.id) : href("pages"));
  return html`<${Editor} name="new page ${parent ?? ""} ${title}" label="Text" titled
    text=${{ title, body: "" }} preview=${previewIn(space)} save=${save} onDone=${done}>
    ${!parent && spaces.length > 1 &&
    html`<select aria-label="Space" value=${space}
      onChange=${(event) => setSpace(event.target.value)}>
      ${spaces.map((key) => html`<option value=${key}>${key}</option>`)}
    </select>`}
  <//>`;
}
