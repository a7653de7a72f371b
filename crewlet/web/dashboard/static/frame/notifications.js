// The browser's notifications about new rows of the inbox.

import { store } from "../lib.js";
import { navigate } from "../router.js";

const KEY = "crewlet.notify";
const SINGLY = 3;

/** A browser offers them only over https and on loopback. */
export const canNotify = isSecureContext && "Notification" in window;

export const notifying = store(
  canNotify && Notification.permission === "granted" && localStorage.getItem(KEY) === "on",
);

/** Returns false if the browser refuses. */
export async function toggleNotifications() {
  const wanted = !notifying.get();
  const allowed = !wanted || (await Notification.requestPermission()) === "granted";
  localStorage.setItem(KEY, wanted && allowed ? "on" : "off");
  notifying.set(wanted && allowed);
  return allowed;
}

function show([tag, text]) {
  try {
    // With the tag, several open tabs show one notification.
    const shown = new Notification(text, { tag, icon: "static/icon.svg" });
    shown.onclick = () => {
      window.focus();
      navigate("#/");
    };
  } catch {
    // Phones show notifications only from a service worker.
  }
}

let last = { sources: null, seen: new Set() };

/** `lines` are [id, text] for all that waits. Those that are new since the last call are shown,
 *  unless other `sources` have answered this time. */
export function announce(lines, sources) {
  const news = sources === last.sources ? lines.filter(([id]) => !last.seen.has(id)) : [];
  last = { sources, seen: new Set(lines.map(([id]) => id)) };
  if (!notifying.get() || document.hasFocus()) return;
  if (news.length > SINGLY) show(["inbox", `${news.length} more things wait for you`]);
  else news.forEach(show);
}
