// A chart over time, drawn by uPlot in the colours of the current theme.

import { number } from "../format.js";
import { html, useEffect, useRef } from "../lib.js";
import { colour, theme } from "../theme.js";
import uPlot from "../vendor/uplot.js";

const CLOCK = new Intl.DateTimeFormat("en-GB", { timeStyle: "short" });
const SECONDS = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const DAY = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short" });
const COMPACT = new Intl.NumberFormat("en-US", { notation: "compact" });

function ticks(_plot, times, _axis, _space, step) {
  const format = step >= 86400 ? DAY : step >= 60 ? CLOCK : SECONDS;
  return times.map((time) => format.format(time * 1000));
}

/** @returns {uPlot.Options} */
function options({ series, bars, height, width }) {
  const axis = { stroke: colour("muted"), font: "11px Inter, system-ui", ticks: { show: false } };
  const line = (one) => ({
    label: one.label,
    stroke: colour(one.colour ?? "info"),
    fill: bars || one.fill ? colour(one.colour ?? "info") + (bars ? "cc" : "22") : undefined,
    dash: one.dash,
    width: bars ? 0 : 1.5,
    paths: bars ? uPlot.paths.bars({ size: [0.85, 40] }) : undefined,
    points: { show: false },
    value: (_plot, value) => number(value),
  });
  const when = (_plot, time) =>
    time == null ? "–" : `${DAY.format(time * 1000)} ${SECONDS.format(time * 1000)}`;
  return {
    width,
    height,
    padding: [8, 24, 0, 0],
    legend: { markers: { show: series.length > 1 } },
    cursor: { y: false, drag: { x: false, y: false } },
    scales: { y: { range: (_plot, _min, max) => [0, (max > 0 && max < 1 ? max : Math.max(4, max ?? 0)) * 1.1] } },
    series: [{ label: "Time", value: when }, ...series.map(line)],
    axes: [
      { ...axis, grid: { show: false }, values: ticks, space: 90, size: 26 },
      {
        ...axis,
        grid: { stroke: colour("line"), width: 1 },
        values: (_plot, values) => values.map(COMPACT.format),
        size: 42,
      },
    ],
  };
}

/** `data` is [seconds since the epoch, ...one list for each series]. `series` is
 *  [{label, colour (a CSS variable's name), fill, dash}]. `label` says what the chart shows.
 *  `onPick(index)` is called for a click. */
export function Chart({ label, data, series, bars = false, height = 150, onPick }) {
  /** @type {Ref<HTMLElement>} */
  const box = useRef();
  /** @type {Ref<uPlot>} */
  const plot = useRef();
  const shown = theme.use();
  useEffect(() => {
    const element = box.current;
    const width = element.clientWidth;
    const made = new uPlot(options({ series, bars, height, width }), data, element);
    const observer = new ResizeObserver(() => {
      if (element.clientWidth !== made.width) made.setSize({ width: element.clientWidth, height });
    });
    observer.observe(element);
    plot.current = made;
    return () => {
      observer.disconnect();
      made.destroy();
    };
  }, [shown, bars, height, series.map((one) => one.label).join()]);
  useEffect(() => plot.current.setData(data), [data]);
  const clicked = () => plot.current.cursor.idx != null && onPick?.(plot.current.cursor.idx);
  return html`<div class="chart ${series.length > 1 ? "" : "single"}" role="img" aria-label=${label}
    ref=${box} onClick=${clicked} />`;
}
