// Acts: the button, the dialog that confirms one, and the notice that reports its result.

import { act, useOperator } from "../api.js";
import { html, store, useLayoutEffect, useRef, useState } from "../lib.js";
import { Icon, IconButton } from "./icons.js";
import { Failure } from "./layout.js";
import { Prose } from "./text.js";

const NOTICE_MS = 8000;

const notice = store(null);

/** Report a result at the edge of the window. A failure stays until it is dismissed. */
export function notify(text, tone = "good") {
  const shown = { text, tone };
  notice.set(shown);
  if (tone !== "bad") setTimeout(() => notice.get() === shown && notice.set(null), NOTICE_MS);
}

export function Notices() {
  const shown = notice.use();
  return html`<div class="notices" role="status">
    ${shown &&
    html`<div class="notice banner ${shown.tone}">
      <${Icon} name=${shown.tone === "good" ? "circle-check" : "circle-alert"} tone=${shown.tone} />
      <${Prose} text=${shown.text} />
      <${IconButton} icon="x" label="Dismiss" onClick=${() => notice.set(null)} />
    </div>`}
  </div>`;
}

/** A modal dialog, open while it is rendered. The browser traps the focus and handles Escape.
 *  A click beside a `light` one closes it. `class="wide"` makes room for a diff. */
export function Dialog({ title, light = false, class: extra = "", onClose, children }) {
  /** @type {Ref<HTMLDialogElement>} */
  const dialog = useRef();
  useLayoutEffect(() => {
    const opener = /** @type {HTMLElement} */ (document.activeElement);
    const element = dialog.current;
    element.showModal();
    return () => {
      element.close();
      opener?.focus();
    };
  }, []);
  function clicked({ target, clientX: x, clientY: y }) {
    if (!light || target !== dialog.current) return;
    const { left, right, top, bottom } = target.getBoundingClientRect();
    if (x < left || x > right || y < top || y > bottom) onClose();
  }
  return html`<dialog ref=${dialog} class=${extra} aria-label=${title} onclose=${onClose}
    onClick=${clicked}>
    <h2>${title}</h2>
    ${children}
  </dialog>`;
}

export function submitOnCtrlEnter(event) {
  if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey) || event.defaultPrevented) return;
  event.preventDefault();
  if (!event.currentTarget.querySelector(".primary:disabled, .danger:disabled")) {
    event.currentTarget.requestSubmit();
  }
}

/** A dialog with a form. `run` receives the values of the named inputs among the children. */
export function Confirm(props) {
  const { title, label, cancel = "Cancel", danger, disabled, wide, run, onClose, children } = props;
  /** @type {State<Attempt>} */
  const [state, setState] = useState({});
  async function submit(event) {
    event.preventDefault();
    event.stopPropagation(); // the dialog may stand within another form
    if (state.busy) return;
    setState({ busy: true });
    try {
      await run(Object.fromEntries(new FormData(event.target)));
      onClose();
    } catch (error) {
      setState({ error });
    }
  }
  return html`<${Dialog} title=${title} class=${wide ? "wide" : props.class} onClose=${onClose}>
    <form onSubmit=${submit} onKeyDown=${submitOnCtrlEnter}>
      ${children}
      <${Failure} error=${state.error} />
      <div class="actions">
        <button type="button" onClick=${onClose}>${cancel}</button>
        <button class=${danger ? "danger" : "primary"} disabled=${disabled} aria-busy=${state.busy}>
          ${label}
        </button>
      </div>
    </form>
  <//>`;
}

/** A button that runs `verb`; viewers do not see it. With `confirm` (a title) it first shows its
 *  children in a dialog. `args` is an object, or a function of the values of that dialog's inputs.
 *  `done(rows)` returns the text of the notice. `name` is the label for screen readers. */
export function ActButton(props) {
  const { verb, args, label, name, confirm, danger, primary, done, children } = props;
  const [open, setOpen] = useState(false);
  const [busy, setBusy] = useState(false);
  if (!useOperator()) return null;
  async function run(values) {
    const rows = await act(verb, typeof args === "function" ? args(values) : args);
    const note = rows[0]?.note;
    notify(done?.(rows) ?? `${name ?? label}: ${note || "done"}`);
  }
  async function clicked() {
    if (confirm) return setOpen(true);
    if (busy) return;
    setBusy(true);
    await run({}).catch((error) => notify(error.message, "bad"));
    setBusy(false);
  }
  return html`<button
      type="button"
      class=${primary ? "primary" : ""}
      aria-label=${name}
      aria-busy=${busy}
      onClick=${clicked}
    >
      ${label}
    </button>
    ${open &&
    html`<${Confirm}
      title=${confirm}
      label=${label}
      danger=${danger}
      run=${run}
      onClose=${() => setOpen(false)}
      >${children}<//
    >`}`;
}
