// The lag chart. The server takes a sample whenever a page requests the lag, so every open page polls it.

import { apiGet } from "./api.js";
import { h } from "./dom.js";
import { count, time } from "./format.js";
import { setQuery } from "./router.js";

const POLL_INTERVAL_MS = 10000;
const IDLE_FACTOR = 10; // Polling takes at most a tenth of the time.
const MAX_IDLE_MS = 60000;
const WIDTH = 1000; // The size of the SVG view box, which is stretched to fit.
const HEIGHT = 100;
const TIME_RANGES = [
  ["15", "15 minutes"],
  ["60", "1 hour"],
  ["", "all"],
];

/** Make the server sample the lag of all groups, in every view and also in a background tab. */
export async function pollLags() {
  const startMs = performance.now();
  try {
    await apiGet("lags");
  } catch {
    // The server records the gap itself.
  }
  const idleMs = Math.min((performance.now() - startMs) * IDLE_FACTOR, MAX_IDLE_MS);
  setTimeout(pollLags, Math.max(POLL_INTERVAL_MS, idleMs));
}

/** Draw samples of [time, lag], where an unknown lag is null. `minutes` limits the range, unless it is "". */
export function lagChart(samples, minutes = "") {
  const [end, latest] = samples.at(-1);
  const since = minutes ? end - Number(minutes) * 60000 : 0;
  const points = samples.filter(([ms]) => ms >= since);
  const known = points.filter(([, lag]) => lag !== null);
  if (known.length < 2)
    return h("p", { class: "quiet" }, "The lag is charted here while the console is open.");
  const start = points[0][0];
  const [peakMs, peak] = known.reduce((highest, each) => (each[1] > highest[1] ? each : highest));
  const x = (ms) => Math.round(((ms - start) / (end - start || 1)) * WIDTH);
  const y = (lag) => Math.round(HEIGHT - (lag / (peak || 1)) * HEIGHT);
  const lines = [[]];
  for (const [ms, lag] of points) {
    if (lag === null) lines.push([]);
    else lines.at(-1).push(`${x(ms)} ${y(lag)}`);
  }
  const path = lines
    .filter((line) => line.length)
    .map((line) => `M${line.join("L")}${line.length > 1 ? "" : "h1"}`);
  const text = `Lag from ${time(start)} to ${time(end)}: peak ${count(peak)} at ${time(peakMs)}, latest ${latest === null ? "unknown" : count(latest)}`;
  const caption = `peak ${count(peak)}`;
  const setCaption = (svg, value) => (svg.closest("figure").querySelector("span").textContent = value);
  const showNearest = ({ currentTarget: svg, clientX }) => {
    const { left, width } = svg.getBoundingClientRect();
    const ms = start + ((clientX - left) / width) * (end - start);
    const [at, lag] = known.reduce((near, each) =>
      Math.abs(each[0] - ms) < Math.abs(near[0] - ms) ? each : near,
    );
    setCaption(svg, `${count(lag)} at ${time(at).slice(0, -4)}`);
  };
  return h(
    "figure",
    { class: "lag" },
    h("figcaption", null, h("span", null, caption), samples[0][0] < end - 900000 && rangeSelector(minutes)),
    h(
      "svg",
      {
        role: "img",
        "aria-label": text,
        viewBox: `0 -2 ${WIDTH} ${HEIGHT + 4}`,
        preserveAspectRatio: "none",
        onpointerdown: showNearest,
        onpointermove: showNearest,
        onpointerleave: (event) => setCaption(event.currentTarget, caption),
      },
      h("path", { class: "zero", d: `M0 ${HEIGHT}H${WIDTH}` }),
      h("path", { d: path.join("") }),
    ),
    h(
      "p",
      { "aria-hidden": "true" },
      h("span", null, time(start).slice(0, -4)),
      h("span", null, time(end).slice(0, -4)),
    ),
  );
}

const rangeSelector = (minutes) =>
  h(
    "select",
    { "aria-label": "Time range", onchange: (event) => setQuery({ minutes: event.target.value }) },
    TIME_RANGES.map(([value, title]) => h("option", { value, selected: value === minutes }, title)),
  );
