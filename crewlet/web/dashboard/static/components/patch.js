// The files of a git diff. jsdiff reads each patch and finds the changed words; all stays text.

import "../vendor/jsdiff.js";
import { counted } from "../format.js";
import { html, useMemo, useState } from "../lib.js";
import { visible } from "./visible.js";

const FOLDED_LINES = 400;
const FOLDED_CHARS = 40_000;
const OPEN_FILES = 30;
const PAGE_LINES = 2000;
const WORD_CHARS = 1000;
const WORD_EDITS = 16;

// Only by name, because an agent writes the attributes and the content.
const GENERATED =
  /([.-]lock(\.json|\.yaml|b|file)?|\bgo\.sum|\.min\.(js|css)|\.map|\.snap|\.pb\.go|_pb2\.py)$/;
const BUILT = /(^|\/)(dist|vendor|node_modules|_*generated_*)\//;
const TAGS = { "+": "ins", "-": "del" };

function decoded(base64) {
  return new TextDecoder().decode(Uint8Array.from(atob(base64), (one) => one.charCodeAt(0)));
}

/** A hunk that was cut lacks lines, so it is shown without numbers. */
function hunkOf(text) {
  try {
    return globalThis.Diff.parsePatch(text)[0].hunks[0];
  } catch {
    return { oldStart: NaN, newStart: NaN, lines: text.split("\n").slice(1, -1) };
  }
}

/** Where as many lines were added as removed, each gets its `other`. */
function pair(rows) {
  const signs = rows.map(({ sign }) => sign).join("");
  for (const { index, 1: removed, 2: added } of signs.matchAll(/(-+)(\+*)/g)) {
    if (removed.length !== added.length) continue;
    for (let at = index; at < index + removed.length; at++) {
      rows[at].other = rows[at + removed.length].text;
      rows[at + removed.length].other = rows[at].text;
    }
  }
  return rows;
}

function rowsOf(section) {
  let { oldStart: old, newStart: now, lines } = hunkOf(section);
  const row = (line) => {
    const sign = line[0] ?? " ";
    const numbers = [" -".includes(sign) && old++, " +".includes(sign) && now++];
    return { sign, numbers, text: line.slice(1) };
  };
  return [{ sign: "@", text: section.slice(0, section.indexOf("\n")) }, ...pair(lines.map(row))];
}

function read({ path, patch, cut }) {
  const text = decoded(patch);
  const sections = text.split(/(?<=\n)(?=@@ |diff --git )/);
  const rows = sections.filter((one) => one.startsWith("@@")).flatMap(rowsOf);
  const head = sections.filter((one) => !one.startsWith("@@")).join("");
  const count = (wanted) => rows.filter(({ sign }) => sign === wanted).length;
  const isGenerated = GENERATED.test(path) || BUILT.test(path);
  const isLarge = rows.length > FOLDED_LINES || text.length > FOLDED_CHARS;
  const oldName = /\nrename from (.*)/.exec(head)?.[1];
  const marks = [
    head.includes("\ndeleted file") && "deleted",
    head.includes("\nnew file") && "new",
    oldName && `renamed from ${oldName}`,
    head.includes(" 120000\n") && "link",
    head.includes("\nBinary files") && "binary",
    /\nnew (mode \d+)/.exec(head)?.[1],
    isGenerated ? "generated" : isLarge && "large",
    cut && "cut",
  ].filter(Boolean);
  return { rows, marks, added: count("+"), removed: count("-"), folded: isGenerated || isLarge };
}

function words({ sign, text, other }) {
  if (other === undefined || text.length + other.length > WORD_CHARS) return visible(text);
  const [before, after] = sign === "+" ? [other, text] : [text, other];
  const parts = globalThis.Diff.diffWordsWithSpace(before, after, { maxEditLength: WORD_EDITS });
  const shown = ({ value, added, removed }) =>
    added || removed ? html`<mark>${visible(value)}</mark>` : visible(value);
  return parts?.filter((one) => !(sign === "+" ? one.removed : one.added)).map(shown) ?? visible(text);
}

function line(row) {
  if ("@\\".includes(row.sign)) return html`<span class="hunk">${visible(row.text)}</span>`;
  const [old, now] = row.numbers.map((number) => number || "");
  return html`<${TAGS[row.sign] ?? "span"} class="line">
    <b data-text=${old} /><b data-text=${now} /><b data-text=${row.sign} />
    <span>${words(row)}</span>
  <//>`;
}

function File({ file, index }) {
  const { rows, marks, added, removed, folded } = useMemo(() => read(file), [file.patch]);
  const [open, setOpen] = useState(!folded && index < OPEN_FILES && rows.length > 0);
  const [shown, setShown] = useState(PAGE_LINES);
  const lines = useMemo(() => open && rows.slice(0, shown).map(line), [open, rows, shown]);
  const more = html`<button type="button" class="link" onClick=${() => setShown(shown + PAGE_LINES)}>
    Show more
  </button>`;
  return html`<details class="call file" open=${open}
    ontoggle=${(event) => setOpen(event.target.open)}>
    <summary>
      <bdi class="path">${file.path}</bdi>
      <span class="muted">${marks.join(", ")}</span>
      ${!file.cut && rows.length > 0 &&
      html`<span class="added">+${added}</span><span class="removed">−${removed}</span>`}
    </summary>
    <div class="diff">${lines}</div>
    ${!rows.length && html`<p>It has no changed lines to show.</p>`}
    ${rows.length > shown && html`<p>${more}</p>`}
    ${file.cut && html`<p>The rest of this file is beyond the limit.</p>`}
  </details>`;
}

/** `diff` is the row of /seats/HANDLE/diffs/OF, or of /work/KEY/diff, which has no ends. */
export function Patch({ diff: { start, end, files, more_files: more, more_parts: hasMore } }) {
  const whole = end
    ? html`<code>git diff ${start.slice(0, 12)} ${end.slice(0, 12)}</code> shows all.`
    : "Each part's page has its own diff.";
  return html`<div class="patch">
    ${(more > 0 || hasMore || files.some((file) => file.cut)) &&
    html`<p class="banner warn" role="status"><span>
      This diff is cut${more > 0 && `, and lacks ${counted(more, "file")}`}. ${whole}
    </span></p>`}
    ${files.map((file, index) => html`<${File} key="${end ?? file.path} ${index}" ...${{ file, index }} />`)}
  </div>`;
}
