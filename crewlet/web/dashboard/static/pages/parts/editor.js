// The form of a Markdown text, with a preview.

import { Form, Input } from "../../components.js";
import { html, useLayoutEffect, useRef, useState } from "../../lib.js";

/** It has the field `body`, and with `titled` also `title`. `render(values)` is the preview. The
 *  children stand beside the buttons, and the `Form` gets the other properties. */
export function Editor({ about, titled, maxbytes = null, render, children, ...form }) {
  const [previews, setPreviews] = useState(false);
  /** @type {Ref<HTMLElement>} */
  const box = useRef();
  useLayoutEffect(() => {
    box.current.querySelector(titled && !form.initial.title ? "input" : "textarea").focus();
  }, []);
  const tools = html`<button type="button" class="ghost" onClick=${() => setPreviews(!previews)}>
      ${previews ? "Write" : "Preview"}
    </button>
    ${children}`;
  return html`<div ref=${box}><${Form} class="editor" label="Save" tools=${tools} ...${form}>
    ${({ values }) => html`
      ${titled &&
      html`<${Input} name="title" class="bare title" aria-label="Title" placeholder="Title"
        required maxlength="200" />`}
      <${Input} name="body" rows=${5} class="bare" aria-label=${about} hidden=${previews}
        placeholder="Write in Markdown…" maxbytes=${maxbytes} />
      ${previews && render(values)}`}
  <//></div>`;
}
