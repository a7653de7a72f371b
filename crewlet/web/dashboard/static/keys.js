// Tells a key that is meant as a command from one that is meant as text.

import { notify } from "./components/notices.js";

const FIELD = "input:not([type=checkbox], [type=radio]), textarea, select";
const ENDS_TYPING = ["Enter", "Escape", "Tab"];
const GONE = "The field that you typed in is gone, so keys do nothing. Press Escape to use them again.";

/** The field that has got text since the last click, Enter, Escape or Tab. */
let typedIn = null;

const early = { capture: true };
addEventListener("input", ({ target }) => {
  typedIn = /** @type {Element} */ (target).closest(FIELD);
}, early);
addEventListener("pointerdown", () => (typedIn = null), early);
addEventListener("hashchange", () => (typedIn = null));
addEventListener("keydown", ({ key }) => ENDS_TYPING.includes(key) && (typedIn = null), early);

/** Whether the key may act. If an update has removed the field under the cursor, the person types
 *  on without looking, so those letters are still text. */
export function isCommand({ key, ctrlKey, metaKey, altKey, target }) {
  if (ctrlKey || metaKey || altKey || document.querySelector("dialog[open]")) return false;
  if (target.closest?.(FIELD)) return false;
  if (!typedIn || typedIn.isConnected) return true;
  if (key.length === 1) notify(GONE, "warn");
  return false;
}
