// Keeps a write that takes no version from counting for what the person has not seen.

import { useLoad } from "../api.js";
import { useState } from "../lib.js";

/** Returns the result of `useLoad` for what a dialog shows, which later changes do not replace.
 *
 *  Call its `check(form, refusalOf)` just before the write. That reads again, and throws
 *  `refusalOf(latest)` if `versionOf` has another value. The dialog then shows the new reading,
 *  so the next try goes on. `given` is a reading that the person has seen already. */
export function useShown(key, read, versionOf, given = null) {
  const first = useLoad(!given && key, read, { final: true });
  const [now, setNow] = useState(null);
  const data = now ?? given ?? first.data;
  async function check({ isRepeat }, refusalOf) {
    if (isRepeat) return; // the first try may have made the change
    const latest = await read(key);
    if (data && versionOf(latest) === versionOf(data)) return;
    setNow(latest);
    throw new Error(refusalOf(latest));
  }
  return { ...first, data, check };
}
