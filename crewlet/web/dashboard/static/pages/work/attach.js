// Attaches files to the text of a form: by paste, by drop or with a button.

import { Failure, Icon } from "../../components.js";
import { domains } from "../../domains.js";
import { html, useLayoutEffect, useRef, useState } from "../../lib.js";
import { write } from "../../writes.js";

export const ATTACHMENT = "attachment";

const MAX_MIB = 16;
const OFF =
  "Attachments are stored as artifacts. Write `artifacts: true` in the company file, and run " +
  "`crewlet apply`.";

/** Store the file, and return the Markdown that links it. */
async function linkTo(file, item) {
  if (!domains.get().artifacts) throw new Error(OFF);
  if (file.size > MAX_MIB * 2 ** 20) throw new Error(`${file.name} is larger than ${MAX_MIB} MiB.`);
  const title = file.name.replace(/[[\]]/g, "").slice(0, 200);
  const { id } = await write("POST", "/artifacts", { title, item, note: ATTACHMENT, files: [file] });
  return `${/^image\/(png|jpeg|gif|webp)$/.test(file.type) ? "!" : ""}[${title}](#/artifacts/${id})`;
}

/** It stands in a form, and adds a link to that form's text area. `item` is a key, if there is one. */
export function Attach({ item = "" }) {
  /** @type {Ref<HTMLInputElement>} */
  const chooser = useRef();
  const uploads = useRef(0);
  /** @type {State<Attempt>} */
  const [state, setState] = useState({});
  async function attach(files) {
    const text = chooser.current.form.querySelector("textarea");
    let error = null;
    uploads.current++;
    setState({ busy: true });
    text.setCustomValidity("Wait until the file has been uploaded.");
    for (const file of files) {
      try {
        const link = await linkTo(file, item);
        text.value = `${text.value.trimEnd()}\n\n${link}\n`.replace(/^\n+/, "");
        text.dispatchEvent(new Event("input", { bubbles: true }));
      } catch (failure) {
        error = failure;
      }
    }
    if (--uploads.current === 0) text.setCustomValidity("");
    setState({ busy: uploads.current > 0, error });
  }
  useLayoutEffect(() => {
    const { form } = chooser.current;
    function take(event, { files }) {
      if (!files.length) return;
      event.preventDefault();
      attach([...files]);
    }
    // Office programs copy a picture of the selection beside its text.
    const isText = ({ types }) => types.includes("text/plain") && types.includes("text/html");
    form.onpaste = (event) => void (isText(event.clipboardData) || take(event, event.clipboardData));
    form.ondrop = (event) => take(event, event.dataTransfer);
    form.ondragover = (event) => !event.dataTransfer.types.includes("Files"); // false allows a drop
  }, [item]);
  function chosen({ target }) {
    attach([...target.files]);
    target.value = "";
  }
  return html`<div class="attach">
    <input type="file" multiple hidden ref=${chooser} onChange=${chosen} />
    <button type="button" class="ghost" aria-busy=${state.busy}
      title="Or paste or drop a file of up to ${MAX_MIB} MiB" onClick=${() => chooser.current.click()}>
      <${Icon} name="paperclip" />Attach
    </button>
    <${Failure} error=${state.error} />
  </div>`;
}
