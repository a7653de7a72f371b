// Acts: the button, and the dialog that confirms one.

import { useOperator } from "../api.js";
import { html, useLayoutEffect, useRef, useState } from "../lib.js";
import { act } from "../writes.js";
import { Form } from "./form.js";
import { kept } from "./kept.js";
import { notify } from "./notices.js";

/** A modal dialog, open while it is rendered. The browser traps the focus and handles Escape.
 *  A click beside a `light` one closes it. `class="wide"` makes room for a diff. */
export function Dialog({ title, light = false, class: extra = "", onClose, children }) {
  /** @type {Ref<HTMLDialogElement>} */
  const dialog = useRef();
  const closed = useRef(onClose);
  closed.current = onClose;
  useLayoutEffect(() => {
    const opener = /** @type {HTMLElement} */ (document.activeElement);
    const element = dialog.current;
    element.showModal();
    // Only the user's close is reported, not that of a dialog which another replaces.
    element.onclose = () => closed.current();
    return () => {
      element.onclose = null;
      element.close();
      opener?.focus();
    };
  }, []);
  function clicked({ target, clientX: x, clientY: y }) {
    if (!light || target !== dialog.current) return;
    const { left, right, top, bottom } = target.getBoundingClientRect();
    if (x < left || x > right || y < top || y > bottom) onClose();
  }
  return html`<dialog ref=${dialog} class=${extra} aria-label=${title} onClick=${clicked}>
    <h2>${title}</h2>
    ${children}
  </dialog>`;
}

function FormDialog({ class: look, onDone, ...form }) {
  function done(result, merged) {
    form.onClose();
    onDone?.(result, merged);
  }
  return html`<${Dialog} title=${form.title} class=${look} onClose=${form.onClose}>
    <${Form} draft=${form.title} ...${form} onDone=${done} />
  <//>`;
}

/** A dialog with a `Form`, which gets the other properties. Its title names its draft by default. */
export const Confirm = kept(FormDialog);

/** A button that calls `run()` at once. `act` says what it does to which version of its subject:
 *  with another `act` it is another button, which has neither the focus nor the earlier failure. */
export function RunButton({ act: what, run, children, ...attributes }) {
  const [busy, setBusy] = useState(false);
  /** @type {Ref<HTMLElement>} */
  const button = useRef();
  async function clicked() {
    if (busy) return;
    const element = button.current;
    setBusy(true);
    const failed = ({ message }) => notify(message, "bad", () => element.isConnected);
    await Promise.resolve().then(run).catch(failed);
    setBusy(false);
  }
  return html`<button key=${what} ref=${button} type="button" data-act=${what} aria-busy=${busy}
    onClick=${clicked} ...${attributes}>${children}</button>`;
}

/** A button that runs `verb`; viewers do not see it. With `confirm` (a title) it first shows its
 *  children in a dialog, whose `Form` also gets `form`. `args` is an object, or a function of that
 *  form's values and version. `done(rows)` returns the text of the notice. `name` is the label for
 *  screen readers, and `hotkey` its key in a row of the inbox.
 *  An `undoable` act keeps its id as a button does, and not in the dialog's draft,
 *  so that a Pause after a Resume is no repeat of an unconfirmed one. */
export function ActButton(props) {
  const { verb, args, label, name, confirm, danger, primary, done, form, children } = props;
  const [opened, setOpened] = useState(null);
  if (!useOperator()) return null;
  const argsOf = (values, version) => (typeof args === "function" ? args(values, version) : args);
  const what = `${verb} ${JSON.stringify(argsOf({}))}`;
  const report = (rows) => notify(done?.(rows) ?? `${name ?? label}: ${rows[0]?.note || "done"}`);
  const look = { class: primary ? "primary" : "", "aria-label": name, "data-key": props.hotkey };
  if (!confirm) {
    return html`<${RunButton} act=${what} run=${() => act(verb, argsOf({})).then(report)} ...${look}>
      ${label}
    <//>`;
  }
  const run = (values, sent) => (props.undoable ? act : sent.act)(verb, argsOf(values, sent.version));
  // If the button gets another subject, its dialog stays with the one that it was opened for.
  return html`<button type="button" ...${look} onClick=${() => setOpened(what)}>${label}</button>
    ${opened === what &&
    html`<${Confirm} title=${confirm} draft=${what} label=${label} danger=${danger} run=${run}
      onDone=${report} onClose=${() => setOpened(null)} ...${form}>${children}<//>`}`;
}
