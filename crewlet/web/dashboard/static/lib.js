// Preact, its hooks and htm, and a value that components can subscribe to.

import htm from "./vendor/htm.js";
import { useLayoutEffect, useState } from "./vendor/preact-hooks.js";
import { h } from "./vendor/preact.js";

export * from "./vendor/preact-hooks.js";
export { Component, createContext, h, render } from "./vendor/preact.js";

export const html = htm.bind(h);

/** Hold one value. `use()` is a hook that renders its component again after each `set`. */
export function store(value) {
  const listeners = new Set();
  return {
    get: () => value,
    set(next) {
      value = next;
      for (const listener of listeners) listener();
    },
    /** Call `listener` after each `set`, until the returned function is called. */
    watch(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    use() {
      const [, setSeen] = useState(value);
      useLayoutEffect(() => {
        const listener = () => setSeen(value);
        listeners.add(listener);
        listener();
        return () => listeners.delete(listener);
      }, []);
      return value;
    },
  };
}

/** Group items into a Map, in the order in which each key first appears. */
export function groupBy(items, keyOf) {
  const groups = new Map();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key).push(item);
  }
  return groups;
}

/** Whether a key belongs to an input method. Safari ends the composition before its last Enter. */
export const isComposing = (event) => event.isComposing || event.keyCode === 229;
