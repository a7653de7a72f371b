// A list that is narrowed by typing and chosen from by keyboard, and a button that opens one.

import { html, isComposing, useLayoutEffect, useRef, useState } from "../lib.js";
import { Icon } from "./icons.js";

const SHOWN = 50;
const GAP_PX = 4;
const EDGE_PX = 8;

let lists = 0;

/** `options` are `{key, view}`. The parent narrows them in `onText`. `below` follows the list. */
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
    else onChoose(options[at], event.target.value);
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
    const { left, top, bottom } = anchor.getBoundingClientRect();
    const fits = bottom + element.offsetHeight + EDGE_PX < innerHeight;
    const x = Math.min(left, innerWidth - element.offsetWidth - EDGE_PX);
    const y = fits ? bottom + GAP_PX : top - element.offsetHeight - GAP_PX;
    element.style.left = `${Math.max(EDGE_PX, x)}px`;
    element.style.top = `${Math.max(EDGE_PX, y)}px`;
    return () => anchor.focus({ preventScroll: true });
  }, []);
  return html`<div class="picker" popover="auto" ref=${box}
    ontoggle=${(event) => event.newState === "closed" && onClose()}>${children}</div>`;
}

/** A button that shows its children and opens `options`: `{value, text, icon}`. `chosen` lists the
 *  values that are ticked. `create(text)` may return one more option for what was typed. */
export function Picker({ label, options, chosen = [], onPick, create, children, ...rest }) {
  const [text, setText] = useState(null);
  /** @type {Ref<HTMLElement>} */
  const button = useRef();
  function list() {
    const typed = text.trim();
    const has = (one) => `${one.text} ${one.value}`.toLowerCase().includes(typed.toLowerCase());
    const isNew = typed && !options.some((one) => one.value === typed);
    const found = [...options.filter(has).slice(0, SHOWN), isNew && create?.(typed)].filter(Boolean);
    const view = (one) => html`${one.icon}<span class="grow cut">${one.text}</span>
      ${chosen.includes(one.value) && html`<${Icon} name="check" />`}`;
    function choose(option) {
      if (!option) return;
      setText(null);
      onPick(option.key);
    }
    return html`<${Popover} anchor=${button.current} onClose=${() => setText(null)}>
      <${Chooser} label=${label} onText=${setText} onChoose=${choose}
        options=${found.map((one) => ({ key: one.value, view: view(one) }))}
        first=${Math.max(0, found.findIndex((one) => chosen.includes(one.value)))}
        below=${!found.length && html`<p>${typed || !create ? "No match" : "Type to add"}</p>`} />
    <//>`;
  }
  return html`<button type="button" ref=${button} aria-haspopup="listbox" title=${label}
      aria-expanded=${text !== null} onClick=${() => setText("")} ...${rest}>
      <span class="unseen">${label}: </span>${children}
    </button>
    ${text !== null && list()}`;
}
