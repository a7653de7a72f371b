// The fields of a form. They are uncontrolled, so a refresh of the page leaves them alone.

import { html, useState } from "../lib.js";

let fields = 0;

/** A label around a control, with an optional `hint` or `error` below it. The child is the
 *  control, or a function of the attributes that tie it to that note. */
export function Field({ label, hint = "", error = "", children }) {
  const [id] = useState(() => `note-${++fields}`);
  const note = error || hint;
  const tied = { "aria-describedby": note ? id : null, "aria-invalid": error ? "true" : null };
  return html`<div>
    <label class="field">
      <span>${label}</span>${typeof children === "function" ? children(tied) : children}
    </label>
    ${note && html`<p id=${id} class="field-note ${error ? "bad" : ""}">${note}</p>`}
  </div>`;
}

/** `initial` is the first value, and `rows` makes it a text area. Other attributes pass through. */
export function TextField({ label, hint, error, initial = "", rows = 0, ...rest }) {
  const [first] = useState(initial ?? "");
  const fill = (element) => element && (element.defaultValue = first);
  return html`<${Field} label=${label} hint=${hint} error=${error}>
    ${(tied) => html`<${rows ? "textarea" : "input"} ref=${fill} rows=${rows || null}
      autocomplete="off" ...${tied} ...${rest} />`}
  <//>`;
}

/** `options` is a list of values or of [value, text]. */
export function SelectField({ label, hint, error, options, initial, ...rest }) {
  const [first] = useState(initial);
  function option(one) {
    const [value, text] = Array.isArray(one) ? one : [one, one];
    const mark = (element) => element && (element.defaultSelected = value === first);
    return html`<option key=${value} value=${value} ref=${mark}>${text}</option>`;
  }
  return html`<${Field} label=${label} hint=${hint} error=${error}>
    ${(tied) => html`<select ...${tied} ...${rest}>${options.map(option)}</select>`}
  <//>`;
}

export function CheckField({ label, initial = false, ...rest }) {
  const [first] = useState(initial);
  const mark = (element) => element && (element.defaultChecked = first);
  return html`<label class="check"><input type="checkbox" ref=${mark} ...${rest} />${label}</label>`;
}
