// A list that is narrowed by typing and chosen from by keyboard, and a button that opens one.

import { useLoad } from "../api.js";
import { html, isComposing, useEffect, useLayoutEffect, useRef, useState } from "../lib.js";
import { Icon } from "./icons.js";

const SHOWN = 50;
const GAP_PX = 4;
const EDGE_PX = 8;

let lists = 0;

/** `options` are `{key, view}`. The parent narrows them in `onText`. `below` follows the list.
 *  `onChoose(option, byKey)` gets no option for Enter in an empty list. */
export function Chooser({ label, options, onText, onChoose, first = 0, below = null }) {
  const [id] = useState(() => `options-${++lists}`);
  const [wanted, setWanted] = useState(first);
  const at = Math.min(wanted, options.length - 1);
  useLayoutEffect(() => {
    document.getElementById(`${id}-${at}`)?.scrollIntoView({ block: "nearest" });
  }, [at]);
  function pressed(event) {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (isComposing(event) || (!step && event.key !== "Enter")) return;
    event.preventDefault();
    if (step) setWanted(options.length && (at + step + options.length) % options.length);
    else onChoose(options[at], true);
  }
  function typed(event) {
    setWanted(0);
    onText(event.target.value);
  }
  const line = (option, index) =>
    html`<li key=${option.key} id="${id}-${index}" role="option" aria-selected=${index === at}
      onMouseMove=${() => setWanted(index)} onClick=${() => onChoose(option)}>${option.view}</li>`;
  return html`<div class="chooser">
    <input role="combobox" aria-label=${label} placeholder="${label}…" autocomplete="off" autofocus
      aria-expanded=${options.length > 0} aria-controls=${id}
      aria-activedescendant=${at < 0 ? null : `${id}-${at}`}
      onInput=${typed} onKeyDown=${pressed} />
    <ul id=${id} class="plain" role="listbox" aria-label=${label} hidden=${!options.length}>
      ${options.map(line)}
    </ul>
    ${below}
  </div>`;
}

function Popover({ anchor, onClose, children }) {
  /** @type {Ref<HTMLElement>} */
  const box = useRef();
  useLayoutEffect(() => {
    const element = box.current;
    element.showPopover();
    function place() {
      const { left, top, bottom } = anchor.getBoundingClientRect();
      const fits = bottom + element.offsetHeight + EDGE_PX < innerHeight;
      const x = Math.min(left, innerWidth - element.offsetWidth - EDGE_PX);
      const y = fits ? bottom + GAP_PX : top - element.offsetHeight - GAP_PX;
      element.style.left = `${Math.max(EDGE_PX, x)}px`;
      element.style.top = `${Math.max(EDGE_PX, y)}px`;
    }
    const observer = new ResizeObserver(place); // the node's answer makes the list longer
    observer.observe(element);
    return () => {
      observer.disconnect();
      anchor.focus({ preventScroll: true });
    };
  }, []);
  // Within a label, a click would also reach the button, and open the list again.
  return html`<div class="picker" popover="auto" ref=${box} onClick=${(event) => event.preventDefault()}
    ontoggle=${(event) => event.newState === "closed" && onClose()}>${children}</div>`;
}

/** 0 for an exact match, 2 for a start, 3 for all the words anywhere, and 4 for no match. */
function rankOf({ value, text }, typed) {
  const names = [value ?? "", text].map((name) => name.toLowerCase());
  if (names.includes(typed)) return 0;
  if (names.some((name) => name.startsWith(typed))) return 2;
  return typed.split(/\s+/).every((word) => names.join(" ").includes(word)) ? 3 : 4;
}

/** What was typed comes before a longer option that contains it. The node's matches come last. */
function ranked(known, found, text, create) {
  const typed = text.toLowerCase();
  const fits = (option) => rankOf(option, typed) < 4;
  const all = new Map([...known.filter(fits), ...found].map((option) => [option.value, option]));
  const ranks = [...all.values()].map((option) => [typed ? rankOf(option, typed) : 0, option]);
  const made = typed && !ranks.some(([rank]) => rank === 0) && create?.(text);
  if (made) ranks.push([1, made]);
  return ranks.sort(([a], [b]) => a - b).map(([, option]) => option);
}

function Choices({ label, options = [], search, create, chosen, onPick, onRemove }) {
  const [text, setText] = useState("");
  const [entered, setEntered] = useState(false);
  const { data, error, loading } = useLoad(search && `text ${text}`, () => search(text));
  const found = ranked(options, data ?? [], text, loading ? null : create);
  function choose(option, byKey = false) {
    // The node may know a better match than those that are shown so far.
    if (byKey && text && loading) return setEntered(true);
    if (!option) return setEntered(false);
    const isChosen = chosen.includes(option.key);
    if (isChosen && onRemove && !byKey) return onRemove(option.key);
    return onPick(isChosen ? undefined : option.key);
  }
  const view = (one) => html`${one.icon}<span class="grow">${one.text}</span>
    ${one.note && html`<span class="muted small">${one.note}</span>`}
    ${chosen.includes(one.value) && html`<${Icon} name="check" />`}`;
  const shown = found.slice(0, SHOWN).map((one) => ({ key: one.value, view: view(one) }));
  useEffect(() => void (entered && !loading && choose(shown[0], true)), [entered, loading]);
  function typed(value) {
    setText(value.trim());
    setEntered(false);
  }
  const none = text || !create ? "No match" : "Type to add";
  const rest = found.length > SHOWN && `These are the first ${SHOWN}. Type to find others.`;
  const note = error?.message ?? (found.length ? rest : loading ? "Searching…" : none);
  const chip = (value) => html`<button type="button" class="chip" aria-label="Remove ${value}"
    onClick=${() => onRemove(value)}><span>${value}</span> ×</button>`;
  return html`<${Chooser} label=${label} onText=${typed} onChoose=${choose} options=${shown}
    first=${onRemove ? 0 : Math.max(0, found.findIndex((one) => chosen.includes(one.value)))}
    below=${html`${note && html`<p role="status">${note}</p>`}
      ${onRemove && chosen.length > 0 && html`<div class="actions">${chosen.map(chip)}</div>`}`} />`;
}

/** A button that shows its children and opens a list of `{value, text, icon, note}`.
 *
 *  The list has the `options` that match the typed text, what `search(text)` finds on the node, and
 *  what `create(text)` makes of a text without an exact match. `chosen` lists the values that are
 *  ticked. With `onRemove`, a click takes one of them away; Enter never does. */
export function Picker(props) {
  const { label, options, search, create, chosen = [], onOpen, onPick, onRemove, ...rest } = props;
  const { children, ...attributes } = rest;
  const [open, setOpen] = useState(false);
  /** @type {Ref<HTMLElement>} */
  const button = useRef();
  const closing = (report) => (value) => {
    setOpen(false);
    if (value !== undefined) report(value);
  };
  function opened() {
    setOpen(true);
    onOpen?.();
  }
  return html`<button type="button" ref=${button} aria-haspopup="listbox" title=${label}
      aria-expanded=${open} onClick=${opened} ...${attributes}>
      <span class="unseen">${label}: </span>${children}
    </button>
    ${open &&
    html`<${Popover} anchor=${button.current} onClose=${() => setOpen(false)}>
      <${Choices} ...${{ label, options, search, create, chosen }} onPick=${closing(onPick)}
        onRemove=${onRemove && closing(onRemove)} />
    <//>`}`;
}
