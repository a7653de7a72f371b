// The dialog that publishes files from the browser, as a new artifact or as a new version.

import { ApiError, refresh, useOperator } from "../../api.js";
import { Confirm, Field, Icon, TextField, notify } from "../../components.js";
import { html, useState } from "../../lib.js";
import { href, navigate } from "../../router.js";

export async function upload(form) {
  const response = await fetch("./artifacts", { method: "POST", body: form }).catch(() => {
    throw new ApiError(0, "unreachable", "The node does not answer.");
  });
  const answer = await response.json().catch(() => ({}));
  refresh();
  if (response.status === 200) return answer;
  const why = response.ok
    ? "The node could not confirm it. Look at the list before you publish again."
    : (answer.message ?? `The node answered with status ${response.status}.`);
  throw new ApiError(response.status, answer.error ?? "failed", why);
}

/** With `artifact` it adds a version, which has only the chosen files. */
export function Publish({ artifact = null, primary = false }) {
  const [files, setFiles] = useState(null);
  if (!useOperator()) return null;
  async function run({ title, note }) {
    const form = new FormData();
    const own = artifact ? { key: artifact.id, base_version: artifact.latest_version } : {};
    for (const [name, value] of Object.entries({ title, note, ...own })) form.append(name, value);
    for (const file of files) form.append("files", file, file.name);
    const { id, version, outcome } = await upload(form);
    notify(outcome === "unchanged" ? "Nothing has changed." : `Published version ${version}.`);
    navigate(href("artifacts", id));
  }
  const label = artifact ? "New version" : "Publish files";
  return html`<button type="button" class=${primary ? "primary" : ""} onClick=${() => setFiles([])}>
      <${Icon} name="upload" />${label}
    </button>
    ${files &&
    html`<${Confirm} title=${label} label="Publish" run=${run} onClose=${() => setFiles(null)}>
      <${Field} label="Files" hint="Up to 64 files of 16 MiB each.">
        ${(tied) => html`<input type="file" multiple required ...${tied}
          onChange=${(event) => setFiles([...event.target.files])} />`}
      <//>
      <${TextField} label="Title" name="title" initial=${artifact?.title} maxlength="200" />
      <${TextField} label="Note" name="note" maxlength="500" />
    <//>`}`;
}
