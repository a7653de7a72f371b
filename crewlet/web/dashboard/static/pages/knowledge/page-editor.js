// Writes a new page, or edits one.

import { notify, useForm } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { readLatest } from "../../domains.js";
import { html } from "../../lib.js";
import { href, navigate } from "../../router.js";
import { Editor } from "../parts/editor.js";
import { linkByTitle } from "./page-links.js";

const PAGE_BYTES = 2 ** 20;

export function pagePath(id) {
  return `/pages/${encodeURIComponent(id)}`;
}

function preview(body, space) {
  const pageLink = (text) => linkByTitle(text, space);
  return html`<${Markdown} text=${body} pageLink=${pageLink} below=${1} wrapped />`;
}

export function EditPage({ page }) {
  const valuesOf = ({ title, body }) => ({ title, body });
  async function reread() {
    const now = await readLatest(pagePath(page.id));
    return { values: valuesOf(now), version: now.version, by: now.by };
  }
  function run({ title, body }, { write, was, version }) {
    const change = { body, title: title === was.title ? undefined : title };
    return write("PATCH", pagePath(page.id), change, version);
  }
  const leave = () => navigate(href("pages", page.id));
  function done(_saved, merged) {
    notify(merged ? "Saved, together with the changes made meanwhile" : "Saved");
    leave();
  }
  return html`<${Editor} draft="page ${page.id}" title=${page.title} about="Text" titled
    maxbytes=${PAGE_BYTES}
    initial=${valuesOf(page)} version=${page.version} reread=${reread} run=${run}
    render=${({ body }) => preview(body, page.space)} onDone=${done} onClose=${leave} />`;
}

function Space({ spaces }) {
  const { values, set } = useForm();
  return html`<select aria-label="Space" value=${values.space}
    onChange=${(event) => set("space", event.target.value)}>
    ${spaces.map((key) => html`<option value=${key}>${key}</option>`)}
  </select>`;
}

/** `first` may have a `space`, a `parent` and a `title`. */
export function NewPage({ spaces, first: { parent, title = "", space = spaces[0] } }) {
  const run = (values, { write }) =>
    write("POST", "/pages", { title: values.title, body: values.body, space: values.space, parent });
  return html`<${Editor} draft="new page ${parent ?? space} ${title}" title="New page" about="Text"
    maxbytes=${PAGE_BYTES}
    titled initial=${{ title, body: "", space }} run=${run}
    render=${(values) => preview(values.body, values.space)}
    onDone=${({ id }) => navigate(href("pages", id))} onClose=${() => navigate(href("pages"))}>
    ${!parent && spaces.length > 1 && html`<${Space} spaces=${spaces} />`}
  <//>`;
}
