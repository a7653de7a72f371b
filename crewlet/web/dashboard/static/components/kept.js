// Keeps a dialog open until the person closes it, also when the row that opened it is gone.
//
// Such a dialog is rendered into the frame, apart from its opener. While the opener exists, it
// passes its properties on. Afterwards the dialog keeps the last ones, so its write is still for
// what the person was shown.

import { session } from "../api.js";
import { createContext, html, render, useLayoutEffect, useState } from "../lib.js";
import { route } from "../router.js";

/** Whether the dialog around a component has lost its opener. */
export const IsOrphan = createContext(false);

const orphans = new Set();

function draw(dialog) {
  const { View, props, box } = dialog;
  function onClose() {
    dialog.isClosed = true;
    dialog.props.onClose();
    if (orphans.has(dialog)) remove(dialog);
  }
  render(html`<${IsOrphan.Provider} value=${orphans.has(dialog)}>
    <${View} ...${props} onClose=${onClose} />
  <//>`, box);
}

function remove(dialog) {
  orphans.delete(dialog);
  render(null, dialog.box);
  dialog.box.remove();
}

/** A new opener of the same draft takes its orphan over. Any other dialog replaces it. */
function open(View, { draft }) {
  const own = [...orphans].find((one) => draft && one.View === View && one.props.draft === draft);
  orphans.delete(own);
  orphans.forEach(remove);
  const box = () => document.getElementById("dialogs").appendChild(document.createElement("div"));
  return own ?? { View, box: box(), address: location.hash };
}

function leave(dialog) {
  const hasLeftPage = dialog.address !== location.hash || session.get().state !== "in";
  if (dialog.isClosed || hasLeftPage) return remove(dialog);
  orphans.add(dialog);
  return draw(dialog);
}

route.watch(() => orphans.forEach(remove));
session.watch(() => orphans.forEach(remove));

/** Returns `View` as a component that only its `onClose` or another page ends. */
export function kept(View) {
  return function Kept(props) {
    const [own] = useState({ dialog: null });
    useLayoutEffect(() => {
      own.dialog ??= open(View, props);
      draw(Object.assign(own.dialog, { props }));
    });
    useLayoutEffect(() => () => void leave(own.dialog), []);
    return null;
  };
}
