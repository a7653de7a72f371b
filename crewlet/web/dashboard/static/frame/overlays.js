// The dialogs that open from any page, and their keys.

import { useOperator } from "../api.js";
import { domains } from "../domains.js";
import { isCommand } from "../keys.js";
import { html, store, useEffect } from "../lib.js";
import { NewItem } from "../pages/work/new-item.js";
import { Keys } from "../pages/inbox/row-keys.js";
import { Search } from "../pages/parts/search.js";

/** `{search: true}`, `{keys: true}`, `{item: FIRST_VALUES}` or null. */
export const overlay = store(null);

export const openSearch = () => overlay.set({ search: true });
export const fileItem = (item = {}) => overlay.set({ item });

export function useMayFile() {
  return [useOperator(), domains.use().tracker?.length].every(Boolean);
}

export function Overlays() {
  const [shown, mayFile] = [overlay.use(), useMayFile()];
  useEffect(() => {
    function pressed(event) {
      const { key, ctrlKey, metaKey, altKey } = event;
      if (altKey || document.querySelector("dialog[open]")) return;
      const isBare = isCommand(event);
      if (isBare ? key === "/" : (ctrlKey || metaKey) && key === "k") openSearch();
      else if (isBare && mayFile && key.toLowerCase() === "c") fileItem();
      else if (isBare && key === "?") overlay.set({ keys: true });
      else return;
      event.preventDefault();
    }
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  }, [mayFile]);
  const onClose = () => overlay.get() === shown && overlay.set(null);
  if (shown?.keys) return html`<${Keys} onClose=${onClose} />`;
  if (shown?.item) return html`<${NewItem} first=${shown.item} onClose=${onClose} />`;
  return shown && html`<${Search} onClose=${onClose} file=${mayFile && fileItem} />`;
}
