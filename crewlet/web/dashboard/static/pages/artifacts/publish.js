// The dialog that publishes files from the browser, as a new artifact or as a new version.

import { useOperator } from "../../api.js";
import { Confirm, FileField, Icon, TextField, notify } from "../../components.js";
import { readLatest } from "../../domains.js";
import { html, useState } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { href, navigate } from "../../router.js";

/** With `artifact` it adds a version, which has only the chosen files. */
export function Publish({ artifact = null, primary = false }) {
  const [files, setFiles] = useState(null);
  if (!useOperator()) return null;
  const run = ({ title, note }, { write, version }) =>
    write("POST", "/artifacts", { title, note, key: artifact?.id, base_version: version, files });
  async function reread() {
    const { title, version, by } = await readLatest(`/artifacts/${artifact.id}`);
    const warning = `${nameOf(by)} has published version ${version}. Publish again to replace it.`;
    return { values: { title }, version, by, warning };
  }
  function done({ id, version, outcome }) {
    notify(outcome === "unchanged" ? "Nothing has changed." : `Published version ${version}.`);
    navigate(href("artifacts", id));
  }
  const label = artifact ? "New version" : "Publish files";
  const edit = artifact &&
    { initial: { title: artifact.title }, version: artifact.latest_version, reread };
  return html`<button type="button" class=${primary ? "primary" : ""} onClick=${() => setFiles([])}>
      <${Icon} name="upload" />${label}
    </button>
    ${files &&
    html`<${Confirm} title=${label} draft="publish ${artifact?.id ?? ""}" label="Publish" run=${run}
      onDone=${done} onClose=${() => setFiles(null)} ...${edit}>
      <${FileField} label="Files" name="files" multiple
        hint="Up to 64 files of 16 MiB each.${artifact ? " The new version has only these." : ""}"
        onFiles=${setFiles} />
      <${TextField} label="Title" name="title" maxlength="200" />
      <${TextField} label="Note" name="note" maxlength="500" />
    <//>`}`;
}
