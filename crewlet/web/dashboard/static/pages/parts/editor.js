// Edits a Markdown text that others may change meanwhile: a preview, a draft and a merge.

import { Failure, submitOnCtrlEnter } from "../../components.js";
import { draftOf, saveDraft } from "../../drafts.js";
import { html, useLayoutEffect, useRef, useState } from "../../lib.js";
import { nameOf } from "../../roster.js";
import { diff3Merge } from "../../vendor/diff3.js";

const TRIES = 3;
const MERGED_LINES = 5000; // the time of a merge can grow with the square of its lines

/** The parts of a three-way merge by lines: `{ok}`, or `{conflict: {a: mine, b: theirs}}`.
 *  @returns {Json[]} */
function partsOf(mine, base, theirs) {
  if (theirs === base || theirs === mine) return [{ ok: [mine] }];
  const all = [mine, base, theirs].map((text) => text.split("\n"));
  const shortest = Math.min(...all.map((lines) => lines.length));
  const agree = (index) => all.every((lines) => lines.at(index) === all[0].at(index));
  let [head, tail] = [0, 0];
  while (head < shortest && agree(head)) head++;
  while (head + tail < shortest && agree(-1 - tail)) tail++;
  const [a, o, b] = all.map((lines) => lines.slice(head, lines.length - tail));
  const isLong = Math.max(a.length, o.length, b.length) > MERGED_LINES;
  const middle = isLong ? [{ conflict: { a, b } }] : diff3Merge(a, o, b);
  return [{ ok: all[0].slice(0, head) }, ...middle, { ok: all[0].slice(all[0].length - tail) }];
}

function Clash({ conflict: { a, b }, name, label, by }) {
  const side = (value, text, lines) => html`<label class="side-choice">
    <span class="check"><input type="radio" name=${name} value=${value} required />${text}</span>
    ${lines && html`<span class="json">${lines.join("\n") || "(removed)"}</span>`}
  </label>`;
  return html`<div class="clash" role="radiogroup" aria-label=${label}>
    ${side("a", "Keep mine", a)} ${side("b", `Keep that of ${nameOf(by)}`, b)}
    ${name !== "title" && side("both", "Keep both")}
  </div>`;
}

function joined(parts, choices) {
  let number = 0;
  function linesOf({ ok, conflict }) {
    if (ok) return ok;
    const choice = choices.get(`part-${number++}`);
    return choice === "both" ? [...conflict.b, ...conflict.a] : conflict[choice];
  }
  return parts.flatMap(linesOf).join("\n");
}

/** A text is `{title, body, version}`, and `base` is the one from which `mine` began. Edits of
 *  different lines are merged and saved at once. Those of the same lines wait in `state.merge`. */
function useSaving({ save, reread, onSaved }) {
  /** @type {State<Attempt & { merge?: Json }>} */
  const [state, setState] = useState({});
  async function attempt(mine, base, tries) {
    try {
      return onSaved(await save(mine, base), tries < TRIES);
    } catch (error) {
      if (error.status !== 412 || !tries) throw error;
    }
    const theirs = await reread();
    const title = mine.title === base.title ? theirs.title : mine.title;
    const parts = partsOf(mine.body, base.body, theirs.body);
    const titles = title !== theirs.title && theirs.title !== base.title;
    if (titles || parts.some((part) => part.conflict)) {
      return setState({ merge: { parts, theirs, title, titles } });
    }
    return attempt({ title, body: joined(parts, null) }, theirs, tries - 1);
  }
  function submit(mine, base) {
    if (state.busy) return;
    setState({ busy: true });
    attempt(mine, base, TRIES).catch((error) => setState({ error }));
  }
  return { state, submit, reset: () => setState({}) };
}

function Merge({ merge: { parts, theirs, title, titles } }) {
  const clashes = parts.filter((part) => part.conflict);
  const clash = (one, number) =>
    html`<${Clash} ...${one} name="part-${number}" label="Conflict ${number + 1}"
      by=${theirs.by} />`;
  return html`<p class="banner warn" role="alert">
      Not saved yet: <b>${nameOf(theirs.by)}</b> has changed the same lines. Choose what to keep.
      All other changes of you both are kept.
    </p>
    ${titles &&
    html`<${Clash} conflict=${{ a: [title], b: [theirs.title] }} name="title" label="The title"
      by=${theirs.by} />`}
    ${clashes.map(clash)}`;
}

/** `name` names the draft, and `text` is the stored text. With `titled`, the title is edited too.
 *  `save(mine, base)` writes against `base.version`, and `reread()` returns the latest text and
 *  who it is `by`. `onDone(result, merged)` gets no result after Cancel. */
export function Editor({ name, label, text, titled, preview, save, reread, onDone, children }) {
  const [draft, setDraft] = useState(() => draftOf(name) ?? { mine: text, base: text });
  const [previews, setPreviews] = useState(false);
  const { mine, base } = draft;
  function finish(result, merged) {
    saveDraft(name, null);
    onDone(result, merged);
  }
  const { state, submit, reset } = useSaving({ save, reread, onSaved: finish });
  /** @type {Ref<HTMLFormElement>} */
  const form = useRef();
  useLayoutEffect(() => {
    form.current.querySelector(titled && !mine.title ? "input" : "textarea").focus();
  }, []);
  function change(next) {
    setDraft(next);
    saveDraft(name, next);
  }
  const typed = (field) => (event) =>
    change({ base, mine: { ...mine, [field]: event.target.value } });
  function submitted(event) {
    event.preventDefault();
    if (!state.merge) return submit(mine, base);
    const { parts, theirs, title } = state.merge;
    const choices = new FormData(event.target);
    const kept = choices.get("title") === "b" ? theirs.title : title;
    const chosen = { title: kept, body: joined(parts, choices) };
    change({ mine: chosen, base: theirs });
    return submit(chosen, theirs);
  }
  const hides = previews || Boolean(state.merge);
  return html`<form class="editor" ref=${form} onSubmit=${submitted} onKeyDown=${submitOnCtrlEnter}>
    ${titled && html`<input class="bare title" aria-label="Title" placeholder="Title" required
      autocomplete="off" value=${mine.title} onInput=${typed("title")} />`}
    <textarea class="bare" aria-label=${label} placeholder="Write in Markdown…" hidden=${hides}
      value=${mine.body} onInput=${typed("body")} />
    ${state.merge ? html`<${Merge} merge=${state.merge} />` : previews && preview(mine.body)}
    <${Failure} error=${state.error} />
    <div class="actions">
      ${state.merge
        ? html`<button type="button" class="ghost" onClick=${reset}>Back to my text</button>`
        : html`<button type="button" class="ghost" onClick=${() => setPreviews(!previews)}>
            ${previews ? "Write" : "Preview"}
          </button>`}
      ${children}<span class="grow" />
      <button type="button" onClick=${() => finish()}>Discard</button>
      <button class="primary" aria-busy=${state.busy}>Save</button>
    </div>
  </form>`;
}
