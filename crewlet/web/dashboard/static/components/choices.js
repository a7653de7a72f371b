// The properties of a `Picker` for seats and for labels.

import { read } from "../domains.js";
import { html } from "../lib.js";
import { reloadRoster, roster } from "../roster.js";
import { Avatar } from "./icons.js";

export const plainOption = (value) => ({ value, text: value });

/** `first` are options before the seats. */
export function useSeatChoices({ first = [], wanted = (seat) => Boolean(seat) } = {}) {
  const option = ({ handle, name }) => ({
    value: handle,
    text: name,
    note: name.toLowerCase() !== handle && handle,
    icon: html`<${Avatar} name=${handle} size="sm" />`,
  });
  const seats = [...roster.use().values()].filter(wanted).map(option);
  return { options: [...first, ...seats], onOpen: reloadRoster };
}

export const UNASSIGNED = { value: null, text: "Unassigned", icon: html`<${Avatar} size="sm" />` };

export async function searchLabels(text) {
  return (await read("/work/labels", { text })).labels.map(plainOption);
}

/** For the labels of an item, which may get a new one. */
export function labelChoices(chosen) {
  const create = (text) => ({ value: text.toLowerCase(), text: `Add ${text.toLowerCase()}` });
  return { options: chosen.map(plainOption), chosen, search: searchLabels, create };
}
