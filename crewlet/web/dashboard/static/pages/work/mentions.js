// Completes @handles in the text area of a form, and finds those that name no seat.

import { useForm } from "../../components.js";
import { html, useLayoutEffect, useRef, useState } from "../../lib.js";
import { roster } from "../../roster.js";

const SHOWN = 4;
const BEGUN = /(?<![\w@/`])@([\w-]*)$/;
const MENTION = /(?<![\w@/])@(\w[\w-]*)(?![\w/-])/g;
const CODE_OR_QUOTE = /```[^]*?```|`[^`\n]*`|^>.*$/gm;

export function unknownMentions(text) {
  const found = [...text.replace(CODE_OR_QUOTE, "").matchAll(MENTION)];
  return found.filter(([, name]) => !roster.get().has(name.toLowerCase())).map(([all]) => all);
}

const begunIn = (area) => BEGUN.exec(area.value.slice(0, area.selectionStart))?.[1].toLowerCase();

function handlesFor(area) {
  const begun = begunIn(area);
  if (begun === undefined) return [];
  const fits = ({ handle, name }) => [handle, name.toLowerCase()].some((one) => one.startsWith(begun));
  return [...roster.get().values()].filter(fits).map((seat) => seat.handle).sort().slice(0, SHOWN);
}

function complete(area, handle) {
  const end = area.selectionStart;
  area.setRangeText(`${handle} `, end - (begunIn(area) ?? "").length, end, "end");
  area.dispatchEvent(new Event("input", { bubbles: true }));
  area.focus();
}

/** It stands in the form, and offers the handles that fit. Tab takes the first. */
export function Mentions() {
  /** @type {Ref<HTMLElement>} */
  const box = useRef();
  const [handles, setHandles] = useState([]);
  const area = () => box.current.closest("form").querySelector("textarea");
  useLayoutEffect(() => setHandles(handlesFor(area())), [useForm().values.text]);
  useLayoutEffect(() => {
    const text = area();
    text.addEventListener("keydown", (event) => {
      const [first] = event.key === "Tab" && !event.shiftKey ? handlesFor(text) : [];
      if (!first) return;
      event.preventDefault();
      complete(text, first);
    });
  }, []);
  const offer = (handle) =>
    html`<button type="button" onClick=${() => complete(area(), handle)}>@${handle}</button>`;
  return html`<div class="actions" ref=${box} aria-live="polite">${handles.map(offer)}</div>`;
}
