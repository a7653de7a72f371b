// The fields of a `Form`. Each has a `name`, under which the form's draft keeps its value.

import { createContext, html, useContext, useEffect, useLayoutEffect, useRef, useState } from "../lib.js";
import { Icon } from "./icons.js";
import { LimitNote, limitOf } from "./limit.js";
import { Picker } from "./picker.js";
import { Prose } from "./text.js";

export const FormContext = createContext(null);

/** The state of the form around the component: its `values`, and `set(name, value)`. */
export const useForm = () => useContext(FormContext);

/** The node begins an error with the key of the file. Beside the field, its label says that. */
const KEY = /^`[^`]+`: /;

let fields = 0;

/** A label around a control. Below it stands the `hint`, or the form's error if that is about
 *  `name`. The child is the control, or a function of the attributes that tie it to that note. */
export function Field({ label, name = null, hint = "", below = null, children }) {
  const [id] = useState(() => `note-${++fields}`);
  const failure = useForm()?.error;
  const error = name && failure?.details?.field === name && failure.message.replace(KEY, "");
  /** @type {Ref<HTMLLabelElement>} */
  const element = useRef();
  useLayoutEffect(() => void (error && element.current.control?.focus()), [failure]);
  const note = error || hint;
  const tied = { "aria-describedby": note ? id : null, "aria-invalid": error ? "true" : null };
  return html`<div>
    <label class="field" ref=${element}>
      <span>${label}</span>${typeof children === "function" ? children(tied) : children}
    </label>
    ${below}
    ${note &&
    html`<p id=${id} class="field-note ${error ? "bad" : ""}" role=${error ? "alert" : null}>
      <${Prose} text=${note} />
    </p>`}
  </div>`;
}

/** The form checks the limit, because the browser would cut a pasted text without a word. */
function Control({ name, rows = 0, maxlength = null, maxbytes = null, ...rest }) {
  const { values, set, locked } = useForm();
  const { most, unit } = limitOf(maxlength, maxbytes);
  return html`<${rows ? "textarea" : "input"} name=${name} rows=${rows || null} autocomplete="off"
    value=${values[name] ?? ""} readonly=${locked} onInput=${(event) => set(name, event.target.value)}
    data-most=${most} data-unit=${unit} ...${rest} />`;
}

function Limit({ name, value, maxlength, maxbytes }) {
  const { values } = useForm();
  const text = String(value ?? values[name] ?? "");
  return html`<${LimitNote} text=${text} limit=${limitOf(maxlength, maxbytes)} />`;
}

/** An input without a label around it. `rows` makes it a text area. Its limit is `maxlength`
 *  characters, or else `maxbytes`. */
export function Input(props) {
  return html`<${Control} ...${props} /><${Limit} ...${props} />`;
}

/** It has the attributes of an `Input`. */
export function TextField({ label, hint, ...input }) {
  return html`<${Field} label=${label} name=${input.name} hint=${hint}
    below=${html`<${Limit} ...${input} />`}>
    ${(tied) => html`<${Control} ...${tied} ...${input} />`}
  <//>`;
}

/** Only the input has its value, so it is in no draft. */
export function SecretField({ label, name, hint }) {
  return html`<${Field} label=${label} name=${name} hint=${hint}>
    ${(tied) => html`<input type="password" name=${name} autocomplete="off" required ...${tied} />`}
  <//>`;
}

/** A value to copy. It needs no form. */
export function ShownField({ label, hint, value }) {
  return html`<${Field} label=${label} hint=${hint}>
    ${(tied) => html`<input readonly value=${value} ...${tied}
      onFocus=${(event) => event.target.select()} />`}
  <//>`;
}

/** `options` is a list of values or of [value, text]. `first` is chosen until there is a value.
 *  A draft does not restore a choice that `replaces` stored data, as each one of an edit does. */
export function SelectField({ label, name, hint, options, first = null, replaces = false }) {
  const { values, set, isEdit } = useForm();
  const pairs = options.map((one) => (Array.isArray(one) ? one : [one, one]));
  const value = values[name] ?? first ?? pairs[0]?.[0];
  // A draft may name what is gone. The node then refuses it, where another choice might pass unseen.
  if (value && !pairs.some(([known]) => known === value)) pairs.push([value, value]);
  return html`<${Field} label=${label} name=${name} hint=${hint}>
    ${(tied) => html`<select name=${name} value=${value} ...${tied}
      onChange=${(event) => set(name, event.target.value, { isChoice: replaces || isEdit })}>
      ${pairs.map(([known, text]) => html`<option key=${known} value=${known}>${text}</option>`)}
    </select>`}
  <//>`;
}

/** A `SelectField` for many options, such as seats, which are found by typing. Each is [value, text]. */
export function PickField({ label, name, hint, options, first = null, replaces = false }) {
  const { values, set, isEdit } = useForm();
  const value = values[name] ?? first ?? options[0]?.[0] ?? "";
  const shown = new Map(options).get(value) ?? value;
  const choices = options.map(([handle, text]) => ({ value: handle, text }));
  return html`<${Field} label=${label} name=${name} hint=${hint}>
    ${(tied) => html`<input type="hidden" name=${name} value=${value} />
      <${Picker} label=${label} aria-label="${label}: ${shown}" options=${choices} chosen=${[value]}
        onPick=${(handle) => set(name, handle, { isChoice: replaces || isEdit })} ...${tied}>
        <span class="cut">${shown}</span><${Icon} name="chevron-down" />
      <//>`}
  <//>`;
}

/** Its value is true, or the empty text. A draft does not restore it. */
export function CheckField({ label, name }) {
  const { values, set } = useForm();
  return html`<label class="check">
    <input type="checkbox" checked=${Boolean(values[name])}
      onChange=${(event) => set(name, event.target.checked || "", { isChoice: true })} />${label}
  </label>`;
}

/** A draft cannot hold files. Its value has their names and sizes, so that a repeat is known. */
export function FileField({ label, name, hint, onFiles, ...rest }) {
  const { values, set, back } = useForm();
  const [chosen, setChosen] = useState(false);
  useEffect(back, []); // a restored draft may stand at its preview, but it lacks the files
  function changed({ target: { files } }) {
    set(name, [...files].map((file) => `${file.name} (${file.size} bytes)`).join(", "));
    setChosen(true);
    onFiles([...files]);
  }
  const again = values[name] && !chosen && `Choose again: ${values[name]}`;
  return html`<${Field} label=${label} name=${name} hint=${again || hint}>
    ${(tied) => html`<input type="file" name=${name} required onChange=${changed} ...${tied}
      ...${rest} />`}
  <//>`;
}
