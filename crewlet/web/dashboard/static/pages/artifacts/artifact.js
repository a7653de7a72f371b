// One artifact: a file of one version, the other files, the versions and the links to it.

import { ApiError, request, useLoad, useOperator } from "../../api.js";
import { Card, Confirm, Empty, Failure, Icon, Loaded, Name, SelectField } from "../../components.js";
import { Dialog, ShownField, Time, notify, notifyFailure } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { useReading } from "../../domains.js";
import { bytes, counted } from "../../format.js";
import { html, useEffect, useState } from "../../lib.js";
import { href, navigate } from "../../router.js";
import { write } from "../../writes.js";
import { Publish } from "./publish.js";
import { DomainPage } from "../parts/served.js";

const TEXT_BYTES = 512 * 1024;
const FRAMED = /^(text\/html|image\/svg|audio\/|video\/)/;
const IMAGE = /^image\/(png|jpeg|gif|webp|avif)/;
const TEXT = /^(text\/|application\/(json|xml))|\.(log|ya?ml|toml|jsonl|diff|patch|sql|sh)$/;
const DAYS = [1, 7, 30, 365].map((days) => [String(days), counted(days, "day")]);

const escaped = (path) => path.split("/").map(encodeURIComponent).join("/");
const address = ({ id, version }, path) => `./artifacts/${id}/${version}/${escaped(path)}`;

/** The ticket is asked for once, because a new address would reload the page in the frame. */
function Frame({ artifact: { id, version }, path }) {
  /** @type {State<{ base?: string, error?: ApiError }>} */
  const [ticket, setTicket] = useState({});
  useEffect(() => {
    request("POST", `/artifacts/${id}/tickets`, { version }).then(setTicket, (error) =>
      setTicket({ error }),
    );
  }, [id, version]);
  return html`<${Failure} error=${ticket.error} />
    ${ticket.base &&
    html`<iframe class="artifact-frame" sandbox="allow-scripts" referrerpolicy="no-referrer"
      title=${path} src=${ticket.base + escaped(path)} />
      <p class="muted small">
        Shown in a sandbox. If it stays empty, your browser cannot reach ${new URL(ticket.base).host}.
      </p>`}`;
}

async function readText(url) {
  const response = await fetch(url).catch(() => null);
  if (response?.ok) return response.text();
  const why = (await response?.json().catch(() => null))?.message ?? "The node does not answer.";
  throw new ApiError(response?.status ?? 0, "failed", why);
}

function Text({ artifact, file }) {
  const shown = (text) =>
    file.type === "text/markdown"
      ? html`<${Markdown} text=${text} below=${1} wrapped />`
      : html`<pre class="artifact-text" tabindex="0">${text}</pre>`;
  const result = useLoad(address(artifact, file.path), readText);
  return html`<${Card}><${Loaded} of=${result}>${shown}<//><//>`;
}

function Preview({ artifact, file }) {
  const { path, type, size } = file;
  // Only the frame can show the images that a Markdown file names.
  const illustrated = artifact.files.some((one) => one.type.startsWith("image/"));
  if (FRAMED.test(type) || (type === "text/markdown" && illustrated)) {
    return html`<${Frame} key="${artifact.version} ${path}" artifact=${artifact} path=${path} />`;
  }
  if (IMAGE.test(type)) {
    return html`<${Card}><img class="artifact-image" alt=${path} src=${address(artifact, path)} /><//>`;
  }
  if ((TEXT.test(type) || TEXT.test(path)) && size <= TEXT_BYTES) {
    return html`<${Text} artifact=${artifact} file=${file} />`;
  }
  return html`<${Card}><${Empty} icon="file" title=${path}>
    This file has no preview. <a href=${address(artifact, path)}>Download it</a> (${bytes(size)}).
  <//><//>`;
}

function Files({ artifact, current, query }) {
  const line = ({ path, size }) => html`<li key=${path}>
    <a href=${href("artifacts", artifact.id, { version: query.version, file: path })}
      aria-current=${path === current ? "true" : null}><bdi>${path}</bdi></a>
    <a class="muted" href=${address(artifact, path)} aria-label="Download ${path}, ${bytes(size)}">
      ${bytes(size)} <${Icon} name="download" />
    </a>
  </li>`;
  return html`<${Card} title="Files"><ul class="plain artifact-list">${artifact.files.map(line)}</ul><//>`;
}

function Versions({ artifact }) {
  const line = ({ version, by, at, note, turn }) => html`<li key=${version}>
    <a href=${href("artifacts", artifact.id, { version })}
      aria-current=${version === artifact.version ? "true" : null}>Version ${version}</a>
    <span class="muted"><${Time} at=${at} /></span>
    <p class="muted small">
      <${Name} handle=${by} />${turn && html` in <a href=${href("turns", turn)}>a turn</a>`}
      ${note && html`: <bdi>${note}</bdi>`}
    </p>
  </li>`;
  return html`<${Card} title="Versions">
    <ul class="plain artifact-list">${artifact.versions.map(line)}</ul>
  <//>`;
}

function Links({ artifact: { id, shares } }) {
  const operator = useOperator();
  if (!shares.length) return null;
  const revoke = () =>
    write("DELETE", `/artifacts/${id}/shares`)
      .then(() => notify("The links no longer work."), notifyFailure);
  const line = ({ by, expires }) =>
    html`<li><span><${Name} handle=${by} /></span>
      <span class="muted">until <${Time} at=${expires} /></span></li>`;
  return html`<${Card} title="Public links"
    actions=${operator && html`<button type="button" onClick=${revoke}>End all</button>`}>
    <ul class="plain artifact-list">${shares.map(line)}</ul>
  <//>`;
}

function Share({ id }) {
  const [asking, setAsking] = useState(false);
  const [url, setUrl] = useState("");
  const run = ({ days }, form) =>
    form.write("POST", `/artifacts/${id}/shares`, { days: Number(days) });
  return html`<button type="button" class="primary" onClick=${() => setAsking(true)}>
      <${Icon} name="link" />Share
    </button>
    ${asking &&
    html`<${Confirm} title="Share by link" draft="share ${id}" label="Make link" run=${run}
      initial=${{ days: "7" }} onDone=${(made) => setUrl(made.url)}
      onClose=${() => setAsking(false)}>
      <p>Anyone who has the link sees the latest version, without a login.</p>
      <${SelectField} label="Works for" name="days" options=${DAYS} />
    <//>`}
    ${url && !asking &&
    html`<${Dialog} title="The link" onClose=${() => setUrl("")}>
      <${ShownField} label="Link" hint="Copy it now. It is not shown again." value=${url} />
      <div class="actions"><button type="button" onClick=${() => setUrl("")}>Close</button></div>
    <//>`}`;
}

function Actions({ artifact }) {
  const [purging, setPurging] = useState(false);
  if (!useOperator()) return null;
  const path = `/artifacts/${artifact.id}`;
  const move = (trashed) => () => write("PATCH", path, { trashed }).catch(notifyFailure);
  if (!artifact.trashed) {
    return html`<button type="button" onClick=${move(true)}><${Icon} name="trash" />Trash</button>
      <${Publish} artifact=${artifact} /><${Share} id=${artifact.id} />`;
  }
  return html`<button type="button" onClick=${() => setPurging(true)}>Delete for good</button>
    <button type="button" class="primary" onClick=${move(false)}>Restore</button>
    ${purging &&
    html`<${Confirm} title="Delete this artifact?" draft="delete ${path}" label="Delete" danger
      run=${(_values, form) => form.write("DELETE", path)} onDone=${() => navigate(href("artifacts"))}
      onClose=${() => setPurging(false)}>
      <p>All its versions are deleted. This cannot be undone.</p>
    <//>`}`;
}

function About({ artifact: { version, by, at, item } }) {
  return html`Version ${version} by <${Name} handle=${by} />, <${Time} at=${at} />
    ${item && html` · <a href=${href("work", item)}>${item}</a>`}`;
}

export default function Artifact({ params: { id }, query }) {
  const { version } = query;
  const load = (read) => read(`/artifacts/${encodeURIComponent(id)}`, { version });
  const result = useReading("artifacts", [id, version], load);
  const head = result.data;
  function content(artifact) {
    const named = (path) => artifact.files.find((one) => one.path === path);
    const file = named(query.file) ?? named(artifact.entry);
    return html`${artifact.trashed &&
      html`<p class="banner warn">This artifact is in the trash, so its links do not work.</p>`}
      ${artifact.version < artifact.latest_version &&
      html`<p class="banner">
        This is an earlier version. <a href=${href("artifacts", artifact.id)}>Show the latest</a>
      </p>`}
      <div class="with-aside">
        <div><${Preview} artifact=${artifact} file=${file} /></div>
        <div class="aside stack">
          <${Files} artifact=${artifact} current=${file.path} query=${query} />
          <${Links} artifact=${artifact} />
          <${Versions} artifact=${artifact} />
        </div>
      </div>`;
  }
  return html`<${DomainPage} domain="artifacts" title=${head?.title ?? "Artifact"} of=${result}
    about=${head && html`<${About} artifact=${head} />`}
    actions=${head && html`<${Actions} artifact=${head} />`}>
    ${content}
  <//>`;
}
