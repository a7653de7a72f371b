// The artifacts of an item, in its thread and beside it.

import { useGet } from "../../api.js";
import { Failure, Name, Section } from "../../components.js";
import { domains } from "../../domains.js";
import { html } from "../../lib.js";
import { href } from "../../router.js";
import { ATTACHMENT } from "./attach.js";
import { Change } from "../parts/thread.js";

const REFRESH_S = 5;
const LINK = /\[([^[\]]*)\]\(#\/artifacts\/([0-9a-f]{16})\)/g;

function useArtifacts(item) {
  const path = domains.use().artifacts && item ? "/artifacts" : null;
  return useGet(path, { item: item?.key }, { every: REFRESH_S });
}

function link({ id, title, version, latest_version: latest }) {
  const to = href("artifacts", id, { version: version === latest ? null : version });
  return html`<a href=${to}><bdi>${title}</bdi></a>`;
}

export function useEntries(item) {
  // An attachment is shown by the text that links it.
  const artifacts = useArtifacts(item).data?.artifacts ?? [];
  return artifacts.filter((one) => one.note !== ATTACHMENT).map((one) => ({
    at: Date.parse(one.at),
    view: html`<${Change} key="artifact ${one.id}" at=${one.at}>
      <b><${Name} handle=${one.by} /></b> published ${one.version > 1 && `version ${one.version} of `}
      ${link(one)}
    <//>`,
  }));
}

export function Aside({ item }) {
  const { data, error, reload } = useArtifacts(item);
  // A file from the form New item was stored before its item, so only the description names it.
  const linked = [...item.body.matchAll(LINK)].map(([, title, id]) => ({ id, title }));
  const byId = new Map([...linked, ...(data?.artifacts ?? [])].map((one) => [one.id, one]));
  const artifacts = [...byId.values()];
  if (!artifacts.length && !error) return null;
  return html`<${Section} title="Artifacts">
    <${Failure} error=${error} retry=${reload} />
    <ul class="plain related">${artifacts.map((one) => html`<li key=${one.id}>${link(one)}</li>`)}</ul>
  <//>`;
}
