// Keeps an update from changing what a click hits.
//
// The row under the pointer stays in its place on the screen while rows above it come and go. Where
// that cannot help, a button that has taken another's place ignores the click. This covers each
// button that acts without a dialog. Its `data-act` says what it does, and to which version.

import { notify } from "./components/notices.js";

/** How long a change must have been on the screen before a click or a key counts for it. */
export const SEEN_MS = 700;

const ROW = ".rows > .row";
const CONTROL = "button, a, summary, input";
const MOVED = "The page has just changed there, so your click did nothing. Look again, and click.";

/** `{act, box}` for each acting button at the last look, and for the places left a moment ago. */
let places = [];
let vacated = [];
let lookedAt = 0;

/** The pointer has come to rest on the control `aim` and on `row`, whose edge is at `top`.
 *  It `aims` until the person clicks, scrolls or presses a key. */
const pointer = { x: -1, y: -1, aims: false, aim: null, row: null, top: 0 };

const page = () => /** @type {HTMLElement} */ (document.querySelector("main .page"));
const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
const isSame = (a, b) => a.act === b.act && a.box.top === b.box.top && a.box.left === b.box.left;

function noteRow() {
  const row = pointer.aims ? document.elementFromPoint(pointer.x, pointer.y)?.closest(ROW) : null;
  Object.assign(pointer, { row, top: row?.getBoundingClientRect().top });
}

/** At the top of the page there is nothing to scroll back, so a gap takes the place of lost rows. */
function keepRow() {
  if (!pointer.aims || !pointer.row?.isConnected || pointer.row.closest("dialog")) return;
  const shift = () => Math.round(pointer.row.getBoundingClientRect().top - pointer.top);
  if (shift()) scrollBy(0, shift());
  if (!shift()) return;
  const gap = Math.max(0, (parseFloat(page().style.paddingTop) || 0) - shift());
  page().style.paddingTop = `${gap}px`;
}

function release() {
  pointer.aims = false;
  if (!page()?.style.paddingTop) return;
  page().style.paddingTop = "";
  look(true);
}

/** Without `isUpdate`, the person has moved the buttons, as by scrolling. */
function look(isUpdate) {
  const buttons = /** @type {HTMLElement[]} */ ([...document.querySelectorAll("[data-act]")]);
  const now = buttons.map((one) => ({ act: one.dataset.act, box: one.getBoundingClientRect() }));
  const left = isUpdate ? places.filter((old) => !now.some((one) => isSame(old, one))) : [];
  const until = performance.now() + SEEN_MS;
  vacated = vacated.filter((one) => one.until > performance.now());
  vacated.push(...left.map((one) => ({ ...one, until })));
  if (left.length) setTimeout(() => look(false), SEEN_MS + 10);
  for (const [index, { act, box }] of now.entries()) {
    const hasReplaced = vacated.some((one) => one.act !== act && overlap(one.box, box));
    buttons[index].ariaDisabled = hasReplaced ? "true" : null;
  }
  places = now;
  lookedAt = scrollY;
  noteRow();
}

function moved({ clientX: x, clientY: y, target, pointerType }) {
  if (pointerType === "touch" || (x === pointer.x && y === pointer.y)) return;
  Object.assign(pointer, { x, y, aims: true, aim: target.closest?.(CONTROL) });
  noteRow();
}

/** A pointer that has rested on one control may have another below it now, however long ago. */
function clicked(event) {
  if (event.detail !== 1) return; // a key hits what has the focus, and writes.js drops a second click
  const button = event.target.closest?.("[data-act]");
  const isOther = pointer.aims && pointer.aim && pointer.aim !== button;
  setTimeout(release);
  if (!button || !(isOther || button.ariaDisabled)) return;
  event.preventDefault();
  event.stopPropagation();
  notify(MOVED, "warn");
}

new MutationObserver(() => {
  // The event of a scroll may come after this, and the row must not be pulled back.
  const hasScrolled = scrollY !== lookedAt;
  if (!hasScrolled) keepRow();
  look(true);
}).observe(document.body, { subtree: true, childList: true, characterData: true });

const early = { capture: true, passive: true };
addEventListener("pointermove", moved, early);
addEventListener("click", clicked, { capture: true });
for (const type of ["wheel", "keydown", "hashchange"]) addEventListener(type, release, early);
for (const type of ["scroll", "resize", "toggle"]) addEventListener(type, () => look(false), early);
