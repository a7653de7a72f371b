// The artifacts of an item, in its thread and beside it.

import { useGet } from "../../api.js";
import { Name, Section } from "../../components.js";
import { domains } from "../../domains.js";
import { html } from "../../lib.js";
import { href } from "../../router.js";
import { ATTACHMENT } from "./attach.js";
import { Change } from "./thread.js";

const REFRESH_S = 5;

function useArtifacts(item) {
  const path = domains.use().artifacts && item ? "/artifacts" : null;
  return useGet(path, { item: item?.key }, { every: REFRESH_S }).data?.artifacts ?? [];
}

function link({ id, title, version, latest_version: latest }) {
  const to = href("artifacts", id, { version: version === latest ? null : version });
  return html`<a href=${to}><bdi>${title}</bdi></a>`;
}

export function useEntries(item) {
  // An attachment is shown by the text that links it.
  return useArtifacts(item).filter((one) => one.note !== ATTACHMENT).map((one) => ({
    at: Date.parse(one.at),
    view: html`<${Change} key="artifact ${one.id}" at=${one.at}>
      <b><${Name} handle=${one.by} /></b> published ${one.version > 1 && `version ${one.version} of `}
      ${link(one)}
    <//>`,
  }));
}

export function Aside({ item }) {
  const artifacts = useArtifacts(item);
  if (!artifacts.length) return null;
  return html`<${Section} title="Artifacts">
    <ul class="plain related">${artifacts.map((one) => html`<li key=${one.id}>${link(one)}</li>`)}</ul>
  <//>`;
}
