// Form controls that read and write one key of the URL's query.

import { html, useEffect, useLayoutEffect, useRef } from "../lib.js";
import { route, setQuery } from "../router.js";
import { useSeatChoices } from "./choices.js";
import { Icon } from "./icons.js";
import { Picker } from "./picker.js";

const TYPING_MS = 250;

export function Filters({ label = "Filters", children }) {
  return html`<div class="filters" role="group" aria-label=${label}>${children}</div>`;
}

export function TextFilter({ name, label, placeholder = "" }) {
  const value = route.use().query[name] ?? "";
  /** @type {Ref<HTMLInputElement>} */
  const input = useRef();
  /** @type {Ref<number>} */
  const timer = useRef();
  // The input is uncontrolled, because a live render would undo what was typed since the last pause.
  useLayoutEffect(() => {
    if (input.current.value.trim() !== value) input.current.value = value;
  }, [value]);
  useEffect(() => () => clearTimeout(timer.current), []);
  function typed() {
    clearTimeout(timer.current);
    timer.current = setTimeout(() => setQuery({ [name]: input.current.value.trim() }), TYPING_MS);
  }
  return html`<label class="field">
    <span>${label}</span>
    <input type="search" ref=${input} placeholder=${placeholder} onInput=${typed} />
  </label>`;
}

/** `options` is a list of values or of [value, label]. `any` labels the empty value; null omits it. */
export function SelectFilter({ name, label, options, any = "All" }) {
  const pairs = options.map((option) => (Array.isArray(option) ? option : [option, option]));
  if (any !== null) pairs.unshift(["", any]);
  const value = route.use().query[name] ?? pairs[0][0];
  if (!pairs.some(([known]) => String(known) === String(value))) pairs.push([value, value]);
  return html`<label class="field">
    <span>${label}</span>
    <select value=${value} onChange=${(event) => setQuery({ [name]: event.target.value })}>
      ${pairs.map(([known, text]) => html`<option value=${known}>${text}</option>`)}
    </select>
  </label>`;
}

/** `value` and `onPick` replace the query's key. The `Picker` gets the other properties. */
export function PickFilter({ name, label, any = "All", options = [], ...picker }) {
  const { query } = route.use();
  const { value = query[name] ?? "", ...rest } = picker;
  const all = [{ value: "", text: any }, ...options];
  return html`<div class="field">
    <span aria-hidden="true">${label}</span>
    <${Picker} label=${label} options=${all} chosen=${[value]}
      onPick=${(picked) => setQuery({ [name]: picked })} ...${rest}>
      <span class="cut">${all.find((one) => one.value === value)?.text ?? value}</span>
      <${Icon} name="chevron-down" />
    <//>
  </div>`;
}

export function AgentFilter() {
  const agents = useSeatChoices({ wanted: ({ kind }) => kind === "agent" });
  return html`<${PickFilter} name="seat" label="Agent" ...${agents} />`;
}

export function CheckFilter({ name, label }) {
  const checked = route.use().query[name] === "true";
  const changed = (event) => setQuery({ [name]: event.target.checked });
  return html`<label class="check">
    <input type="checkbox" checked=${checked} onChange=${changed} />${label}
  </label>`;
}
