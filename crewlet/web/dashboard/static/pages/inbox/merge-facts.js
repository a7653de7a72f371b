// What a person needs to decide on a merge: a row of /reviews, as `crewlet review` shows it.

import { Link, Name, Prose } from "../../components.js";
import { Markdown } from "../../components/markdown.js";
import { visible } from "../../components/visible.js";
import { counted } from "../../format.js";
import { html } from "../../lib.js";
import { Sentence } from "../work/sentence.js";
import { ReviewWords } from "./words.js";

const TAGS = { "+": "ins", "-": "del" };

/** The changed lines of the protected files that a finding names. */
export function Quotes({ quotes = [] }) {
  const line = (text) => html`<${TAGS[text[0]]}>${visible(text)}<//>`;
  return quotes.map(({ path, lines, more }) => html`<figure key=${path} class="quote">
    <figcaption><bdi>${path}</bdi></figcaption>
    <div class="diff">${lines.map(line)}</div>
    ${more > 0 && html`<p class="muted small">and ${counted(more, "more changed line")}</p>`}
  </figure>`);
}

function filesOf({ files, file_count: count }) {
  const line = ({ path, added, removed }) =>
    `${path} ${added === null ? "(binary)" : `+${added} -${removed}`}`;
  const more = count > files.length ? [`and ${counted(count - files.length, "more file")}`] : [];
  return [...files.map(line), ...more].join("\n");
}

export function MergeFacts({ review }) {
  const { seat, summary, why, findings, check, pull_request: url } = review;
  return html`${summary &&
    html`<figure class="agent-words">
      <figcaption class="muted small"><${Name} handle=${seat} /> says</figcaption>
      <blockquote class="said" dir="auto" tabindex="0"><${Markdown} text=${summary} /></blockquote>
    </figure>`}
    <p class="said muted">
      <${Prose} text=${check} /> ${url && html`<${Link} url=${url}>Pull request<//>`}
    </p>
    ${why && html`<p class="said"><${Sentence} text=${why} /></p>`}
    ${review.automerge &&
    html`<p class="said muted">Automerge is set by <${Name} handle=${review.automerge} />.</p>`}
    ${findings && html`<p class="banner warn"><span><${Prose} text=${findings} /></span></p>`}
    <${Quotes} quotes=${review.quotes} />
    <${ReviewWords} review=${review} />
    <pre class="json files" tabindex="0">${filesOf(review)}</pre>`;
}
