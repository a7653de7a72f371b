// The state of one form: its draft, the write that sends it, and the merge with a later change.

import { draftsOf, drafts, isOwn, keep, newDraft, remove, take } from "./drafts.js";
import { useLayoutEffect, useRef, useState } from "./lib.js";
import { merge, same } from "./merge.js";
import { isOutdated, isUnsettled, newOpId, writerOf } from "./writes.js";

const MERGES = 5;
const LAG_MS = 30_000;
const PREVIEWED_AGAIN = "Nothing more was written, because others have made changes. This is how it is now.";

/** The last edit that was saved, as `{name, values, version, until}`. `version` is the one before. */
let saved = null;

/** An editor that is opened again at once is given the page's old reading, without that edit. */
function baseOf(name, values, version) {
  const lacksEdit = saved?.name === name && version <= saved.version && Date.now() < saved.until;
  if (!lacksEdit) return { values, version };
  const edited = Object.entries(saved.values).filter(([field]) => field in values);
  return { values: { ...values, ...Object.fromEntries(edited) }, version };
}

/** Store the draft with these values. A draft in which nothing differs from its base is removed. */
function revise(draft, changes) {
  const next = { ...draft, ...changes };
  const differs = ([field, value]) => !same(value, next.base.values[field] ?? "");
  next.typed = Object.fromEntries(Object.entries(next.typed).filter(differs));
  if (Object.keys(next.typed).length || next.sent || next.preview) keep(next);
  else remove(next);
  return next;
}

const valuesOf = ({ sent, base, typed }) => ({ ...sent?.chosen, ...base.values, ...typed });

/** What is left of a message that was typed on while `sent` was on its way. */
function rest(typed, sent) {
  const after = (text, start = "") => (text.startsWith(start) ? text.slice(start.length) : text);
  const texts = Object.entries(typed).filter(([, value]) => typeof value === "string");
  const pairs = texts.map(([field, text]) => [field, after(text, sent[field])]);
  return Object.fromEntries(pairs.map(([field, text]) => [field, text.trimStart()]));
}

/** Make a draft this tab's, without its ticks and choices: a forgotten "Delete this row" would
 *  act at the next Save. An unconfirmed write keeps them, because it is repeated unchanged. */
export function restore(draft) {
  take(draft);
  const isChoice = (field) => draft.typed[field] === true || draft.choices?.includes(field);
  const typed = Object.entries(draft.typed).filter(([field]) => draft.sent || !isChoice(field));
  const [own] = draftsOf(draft.name).filter(isOwn);
  return revise(own, { typed: Object.fromEntries(typed), preview: draft.sent && draft.preview });
}

/** `current()` returns the form's draft, or else an empty one whose base is `opened()`. */
function useDraft({ draft: name, title, initial = {}, version = null, stays }) {
  // A form keeps the values that it opened with, so that no text changes under the cursor.
  const blank = useRef(null);
  if (stays || blank.current?.name !== name) {
    blank.current = newDraft(name, title, baseOf(name, initial, version));
  }
  const [restored, setRestored] = useState(null);
  drafts.use();
  useLayoutEffect(() => {
    const found = draftsOf(name).find(isOwn) ?? draftsOf(name).find((one) => !one.tab);
    setRestored(found && restore(found));
    return () => {
      const left = draftsOf(name).find(isOwn);
      if (left?.preview && !left.sent) revise(left, { preview: null });
    };
  }, [name]);
  const opened = () => blank.current.base;
  const current = () => draftsOf(name).find(isOwn) ?? newDraft(name, title, opened());
  const restart = (base) => (blank.current = { ...blank.current, base });
  return { current, opened, restart, restored };
}

/** See `Form` for the properties. */
export function useSaving(props) {
  const { run, preview, reread, stays, onDone } = props;
  const { current, opened, restart, restored } = useDraft(props);
  /** @type {State<Attempt & { asks?: Json, note?: string }>} */
  const [state, setState] = useState({});
  const isRunning = useRef(false);

  function rebase(base, typed) {
    restart(base);
    return revise(current(), { base, typed, sent: null, preview: null });
  }

  /** Returns false if the form stays open with what was typed during the write. */
  function confirm(sent) {
    const now = drafts.get().get(sent.key);
    const values = { ...sent.base.values, ...sent.typed };
    if (reread && !preview && sent.base.version) {
      saved = { name: sent.name, values, version: sent.base.version, until: Date.now() + LAG_MS };
    }
    if (!now || same(now.typed, sent.typed)) {
      remove(sent);
      return true;
    }
    if (stays) revise(now, { typed: rest(now.typed, sent.typed), sent: null });
    else rebase({ ...sent.base, values }, { ...now.base.values, ...now.typed });
    return false;
  }

  async function send({ fields, chosen }, merged) {
    const isRepeat = same(current().sent?.typed, current().typed);
    // A message goes where the form says now, but its repeat where it went before.
    const draft = stays && !isRepeat ? { ...current(), base: opened() } : current();
    const values = { ...fields, ...valuesOf(draft) };
    const context = { ...draft.base, was: draft.base.values, preview: draft.preview, isRepeat };
    if (preview && !draft.preview) {
      const shown = await preview(values, context);
      if (same(current().typed, draft.typed)) keep({ ...draft, preview: shown });
      return { note: merged && "Others have made changes meanwhile, which are kept." };
    }
    const op = isRepeat ? draft.sent.op : newOpId();
    keep({ ...draft, sent: { op, typed: draft.typed, chosen } });
    const result = await run(values, { ...context, ...writerOf(op) }).catch((error) => {
      if (!isUnsettled(error)) revise(current(), { sent: null, preview: null });
      throw error;
    });
    if (confirm(draft) || stays) onDone?.(result, merged);
    else return { note: "Saved, but not what you have typed since." };
    return {};
  }

  /** Make the preview again. The write goes on only if the person has seen what it would do now. */
  async function review(entered, shown, left) {
    await send(entered, false);
    if (current().preview?.listing === shown.listing) return attempt(entered, false, left - 1);
    return { note: PREVIEWED_AGAIN };
  }

  async function attempt(entered, merged = false, left = MERGES) {
    const shown = current().preview;
    try {
      return await send(entered, merged);
    } catch (error) {
      if (!(reread || shown) || !isOutdated(error) || !left) throw error;
    }
    if (!reread) return review(entered, shown, left);
    const began = current();
    const { by, warning, ...theirs } = await reread(began.base.values, began.typed);
    const { typed, base } = current();
    const { clashes, values } = merge(typed, base.values, theirs.values);
    if (clashes.length) return { asks: { clashes, by, theirs } };
    rebase(theirs, values({}));
    if (warning) return { note: `Not saved yet. ${warning}` };
    const next = await attempt(entered, merged || !same(theirs.values, base.values), left - 1);
    return shown && !next.asks && !next.note ? { note: PREVIEWED_AGAIN } : next;
  }

  /** `fields` are the values of the form's inputs, with the choices between clashing changes.
   *  Those of its lists are also in `chosen`, which a repeat sends again. */
  async function submit(fields, chosen = {}) {
    if (isRunning.current) return;
    isRunning.current = true;
    if (state.asks) {
      const { typed, base } = current();
      const { theirs } = state.asks;
      rebase(theirs, merge(typed, base.values, theirs.values).values(fields));
    }
    setState({ busy: true });
    setState(await attempt({ fields, chosen }).catch((error) => ({ error })));
    isRunning.current = false;
  }

  const draft = current();
  // What is typed while a new thing is made could neither join it nor make a second one.
  const locked = Boolean(state.busy) && !reread && !stays;
  function set(field, value, { isChoice = false } = {}) {
    if (locked) return setState({ ...state });
    const now = current();
    const choices = isChoice ? [...new Set(now.choices).add(field)] : now.choices;
    revise(now, { typed: { ...now.typed, [field]: value }, choices, preview: null });
    // The error was about the earlier text. That of an unconfirmed write is still true.
    if (!now.sent) setState((old) => (old.error ? {} : old));
    return undefined;
  }
  function back() {
    revise(current(), { preview: null });
    setState({});
  }
  const values = valuesOf(draft);
  const reset = () => setState({});
  const fail = (error) => setState({ error });
  const isEdit = Boolean(reread);
  return { ...state, draft, restored, values, locked, isEdit, set, submit, back, reset, fail };
}
