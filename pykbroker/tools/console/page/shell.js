// The application shell, which shows one view at a time, refreshes it and reports errors. A view has:
//
//   title(route)                the document title
//   load(route, signal)         a promise of the view's data
//   draw(data, route, cluster)  the view's elements
//   refreshMs                   the refresh interval (optional)
//   isPaused(data, route)       whether to suspend the automatic refresh (optional)
//   head(route, cluster)        a header that is shown even without data (optional)

import { ApiError, apiGet, shareToken, storeToken } from "./api.js";
import { empty, formatMessage } from "./components.js";
import { h, render } from "./dom.js";
import { age, time } from "./format.js";
import { currentRoute, routeUrl } from "./router.js";

const RETRY_MS = 3000;
const IDLE_FACTOR = 10; // Loading takes at most a tenth of the time, so a large cluster is polled less.
const MAX_IDLE_MS = 10000; // Loading is also slow during an outage, when current data matters most.
const STALE_MS = 15000; // Older data is shown with its age.
const PROGRESS_DELAY_MS = 300;

const ERROR_TITLES = {
  unreachable: "No broker is reachable",
  unresponsive: "A broker does not respond",
  registry: "The schema registry is unavailable",
  login: "Authentication failed",
  missing: "Not found",
  refused: "The request failed",
  wrong: "Invalid request",
  gone: "The console is unreachable",
  locked: "Access token required",
  bug: "Internal error in the console",
};
const TRANSIENT_ERRORS = ["unreachable", "unresponsive", "registry", "login", "gone"];

const element = (id) => document.getElementById(id);
let findView;
let route = { path: [], values: {} };
let view;
let cluster = null;
let data = null;
let loadedMs = 0; // When the loading of `data` began, because the data can be that old.
let lastError = null;
let notice = "";
let loading = new AbortController();
let timer = 0;

/** Start the application. `find` returns the view for a route. */
export function start(find) {
  findView = find;
  addEventListener("hashchange", onNavigate);
  document.addEventListener("visibilitychange", () => document.hidden || isPaused() || refresh());
  shareToken(refresh);
  setInterval(drawAge, 1000);
  onNavigate();
}

function onNavigate() {
  storeToken();
  const next = currentRoute();
  const isNew = next.path.join("/") !== route.path.join("/");
  const isFirst = view === undefined;
  route = next;
  view = findView(route);
  if (isNew) {
    data = lastError = null;
    notice = "";
    scrollTo(0, 0);
    redraw();
    // Keyboard and screen reader users start at the new content. On the first load, a browser would outline it for all users.
    if (!isFirst && document.activeElement === document.body)
      element("content").focus({ preventScroll: true });
  } else redraw();
  refresh();
}

/** Reload the view's data, and schedule the next refresh. */
export const refresh = () => load({ isAutomatic: false });

async function load({ isAutomatic }) {
  loading.abort();
  clearTimeout(timer);
  const controller = (loading = new AbortController());
  const startMs = Date.now();
  const progressTimer = setTimeout(() => (element("progress").hidden = false), PROGRESS_DELAY_MS);
  try {
    cluster = await apiGet("cluster", {}, controller.signal);
    const loaded = await view.load(route, controller.signal);
    if (controller !== loading) return;
    // The user may have paused the view while it was loading, for example by opening a row.
    if (!(isAutomatic && isPaused())) [data, lastError, loadedMs] = [loaded, null, startMs];
  } catch (error) {
    if (controller !== loading) return;
    lastError = error instanceof ApiError ? error : new ApiError(String(error), "bug");
    if (!TRANSIENT_ERRORS.includes(lastError.kind)) data = null;
  } finally {
    clearTimeout(progressTimer);
    if (controller === loading) element("progress").hidden = true;
  }
  redraw();
  const intervalMs = lastError ? RETRY_MS : view.refreshMs;
  const idleMs = Math.min((Date.now() - startMs) * IDLE_FACTOR, MAX_IDLE_MS);
  if (intervalMs) scheduleRefresh(Math.max(intervalMs, idleMs));
}

const isPaused = () => Boolean(data && !lastError && (!view.refreshMs || view.isPaused?.(data, route)));

/** Refresh after a delay, but not while the tab is hidden or the view is paused. */
function scheduleRefresh(delayMs) {
  timer = setTimeout(() => {
    if (document.hidden || isPaused()) scheduleRefresh(delayMs);
    else load({ isAutomatic: true });
  }, delayMs);
}

/** Render the view with the data that is already loaded. */
export function redraw() {
  document.title = `${view.title(route)} · pykbroker`;
  drawNavigation();
  drawAge();
  const isStale = lastError && data;
  render(
    element("banner"),
    isStale &&
      h(
        "p",
        { class: "error" },
        h("strong", null, ERROR_TITLES[lastError.kind]),
        `. Last updated at ${time(loadedMs).slice(0, -4)}. `,
        formatMessage(lastError.message),
      ),
    !isStale && cluster && clusterWarnings(),
    notice && h("p", { class: "notice" }, notice),
  );
  const main = element("content");
  main.classList.toggle("stale", Boolean(isStale) || cluster?.controller < 0);
  const head = cluster && lastError?.kind !== "missing" && view.head?.(route, cluster);
  if (data) render(main, head, view.draw(data, route, cluster));
  else if (lastError) render(main, head, drawError());
  else render(main, head, h("p", { class: "waiting" }, "Loading…"));
}

function clusterWarnings() {
  const warning = (title, text) => h("p", { class: "error" }, h("strong", null, title), `. ${text}`);
  const { controller, unresponsive } = cluster;
  const names = unresponsive.map(({ id, address }) => `${id} (${address})`).join(", ");
  const isOne = unresponsive.length === 1;
  return [
    unresponsive.length > 0 &&
      warning(
        isOne ? `Broker ${names} does not respond` : `Brokers ${names} do not respond`,
        `${isOne ? "Its" : "Their"} replicas are unconfirmed, and ${isOne ? "its" : "their"} offsets, records and groups are missing.` +
          " If this lasts although the broker works, check its advertised.listeners.",
      ),
    controller < 0 &&
      warning(
        "No active controller",
        "The broker has lost the controller or the metadata store. Leaders and replicas may be outdated.",
      ),
  ];
}

/** Show how old the data is, whatever has kept it from being refreshed. */
function drawAge() {
  const ageMs = Date.now() - loadedMs;
  const isOld = data !== null && (lastError !== null || ageMs > STALE_MS);
  element("age").hidden = !isOld;
  render(
    element("age"),
    isOld && [
      `${isPaused() ? "Refresh paused. " : ""}This page is ${age(ageMs / 1000)} old. `,
      h("button", { class: "link", onclick: refresh }, "Refresh"),
    ],
  );
}

/** Show a notice until the user navigates elsewhere. */
export function showNotice(text) {
  notice = text;
  redraw();
}

function drawNavigation() {
  const link = (title, name) =>
    h("a", { href: routeUrl([name]), "aria-current": route.path[0] === name && "page" }, title);
  render(
    element("navigation"),
    link("Topics", "topics"),
    link("Groups", "groups"),
    cluster?.has_schemas && link("Schemas", "schemas"),
    link("Access", "access"),
    link("Brokers", "brokers"),
    cluster?.has_requests && link("Requests", "requests"),
  );
  render(
    element("cluster"),
    cluster && [
      cluster.further.length > 0 && brokerSelector(),
      h("span", null, cluster.address),
      h("small", null, cluster.may_write ? "read-write" : "read-only without --write"),
    ],
  );
}

/** A selector for the additional brokers that tests have started. Each has its own URL prefix. */
function brokerSelector() {
  const root = cluster.name === null ? "./" : "../../";
  const option = (name, title) => {
    const value = name === null ? root : `${root}brokers/${encodeURIComponent(name)}/`;
    return h("option", { value, selected: name === cluster.name }, title);
  };
  const onchange = (event) => location.assign(event.target.value);
  return h(
    "select",
    { "aria-label": "Broker", onchange },
    option(null, "main broker"),
    cluster.further.map((name) => option(name, name)),
  );
}

function drawError() {
  const isMissing = lastError.kind === "missing";
  const message = isMissing ? lastError.message.split("; `")[0] : lastError.message; // The rest is a command-line hint.
  const back = isMissing && h("a", { href: routeUrl([route.path[0]]) }, `All ${route.path[0]}`);
  const retryHint = TRANSIENT_ERRORS.includes(lastError.kind) && " This page retries every few seconds.";
  return empty(
    ERROR_TITLES[lastError.kind] ?? ERROR_TITLES.bug,
    formatMessage(message),
    retryHint,
    back && h("br"),
    back,
  );
}
