// What a request to push or merge would publish, and the diff of a request or an item.

import { get, useLoad } from "../../api.js";
import { Loaded } from "../../components.js";
import { html } from "../../lib.js";

export const MERGE = "workspace.merge";
const PUSH = "workspace_push";

/** Null for another request, also for a push whose request was stored without these facts. */
export function publicationOf({ tool, arguments: text }) {
  const asked = [MERGE, PUSH].includes(tool) ? JSON.parse(text) : null;
  return Array.isArray(asked?.files) && asked.start ? asked : null;
}

export function actionOf({ tree, force, branch, commit, base }) {
  if (tree) return html`${force ? "force-push" : "push"} to <b>${branch}</b>`;
  return html`merge its work into <code>${base}</code> (commit <code>${commit.slice(0, 7)}</code>)`;
}

/** `of` is an item's key or a request's id. Another `head` loads it anew. */
export function Changes({ handle, of, head = "" }) {
  const path = `/seats/${encodeURIComponent(handle)}/diffs/${encodeURIComponent(of)}`;
  return html`<${DiffAt} path=${path} version=${head} />`;
}

/** Another `version` loads it anew. */
export function DiffAt({ path, version }) {
  const load = () => Promise.all([import("../../components/patch.js"), get(path)]);
  const none = html`<p class="muted">No change is pushed yet.</p>`;
  return html`<${Loaded} of=${useLoad(`${path} ${version}`, load)}>
    ${([{ Patch }, { rows: [diff] }]) =>
      diff.parts?.length === 0 ? none : html`<${Patch} diff=${diff} />`}
  <//>`;
}
