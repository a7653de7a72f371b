// The components that pages share. The chart is apart, so that only its users load uPlot.

export * from "./components/acts.js";
export * from "./components/choices.js";
export * from "./components/diff.js";
export * from "./components/fields.js";
export * from "./components/filters.js";
export * from "./components/form.js";
export * from "./components/icons.js";
export * from "./components/kept.js";
export * from "./components/layout.js";
export * from "./components/notices.js";
export * from "./components/picker.js";
export * from "./components/remedies.js";
export * from "./components/shown.js";
export * from "./components/table.js";
export * from "./components/text.js";
