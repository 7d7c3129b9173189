// Components that several views share.

import { h } from "./dom.js";
import { count } from "./format.js";
import { currentRoute, routeUrl, setQuery } from "./router.js";

const DEBOUNCE_MS = 250;
let typed = null; // What the user has typed into a query field, until it is in the route.

/** Create a table from columns, each [title, class, tooltip], and row elements. */
export function table(columns, rows, attributes = {}) {
  const headings = columns.map(([text, kind, title]) => h("th", { scope: "col", class: kind, title }, text));
  const body = h("tbody", null, rows);
  return h(
    "div",
    { class: "scroll" },
    h("table", attributes, h("thead", null, h("tr", null, headings)), body),
  );
}

export const cell = (kind, ...content) => h("td", { class: kind }, ...content);

/** A one-line cell that fills the remaining width. */
export const textCell = (kind, text) =>
  h("td", { class: `text ${kind}`, title: typeof text === "string" && text }, text);

const MAX_UNSPLIT_LENGTH = 32; // A name of this length fits on nearly every screen.
const SUFFIX_LENGTH = 12;

/** A one-line name with `below` under it. A long name keeps its end visible, where similar names differ. */
export function nameCell(name, href, ...below) {
  const isSplit = name.length > MAX_UNSPLIT_LENGTH && /^[!-~]*$/.test(name); // Other text may be right-to-left.
  const parts = isSplit
    ? [h("span", null, name.slice(0, -SUFFIX_LENGTH)), h("span", null, name.slice(-SUFFIX_LENGTH))]
    : h("span", null, name);
  const attributes = { class: "line", title: name, href, "aria-label": isSplit && href && name };
  return cell("name", h(href ? "a" : "span", attributes, name ? parts : "(empty name)"), ...below);
}

const currentPath = () => routeUrl(currentRoute().path);

/** Put the text of the query field that is being edited into the route, unless the user has left its page. */
export function applyTyped() {
  if (typed === null) return;
  const { path, name, text, timer } = typed;
  typed = null;
  clearTimeout(timer);
  if (path === currentPath()) setQuery({ [name]: text, from: "" });
}

/** A field for one value of the route. The route follows it after a pause, on Enter, and when it loses the focus. */
export function queryField(name, attributes, debounceMs) {
  const path = currentPath();
  const oninput = ({ target }) => {
    clearTimeout(typed?.timer);
    typed = { path, name, text: target.value, timer: setTimeout(applyTyped, debounceMs) };
  };
  const onkeydown = (event) => {
    if (event.key === "Escape") {
      event.target.value = "";
      oninput(event);
    }
    if (event.key === "Escape" || event.key === "Enter") applyTyped();
  };
  return h("input", {
    ...attributes,
    name,
    "data-key": `${path} ${name}`, // Another page gets a new field, and not this one with its text.
    value: currentRoute().values[name] ?? "",
    oninput,
    onkeydown,
    onblur: applyTyped,
    spellcheck: "false",
    autocomplete: "off",
    autocapitalize: "off",
  });
}

export function searchField(label, debounceMs = DEBOUNCE_MS) {
  const attributes = { type: "search", class: "search", placeholder: label, "aria-label": label };
  return queryField("search", attributes, debounceMs);
}

/** Paging links for `length` rows that start at index `from`, out of `total`. */
export function pagination(from, length, total, pageSize) {
  if (total <= length && from === 0) return null;
  const { path, values } = currentRoute();
  const link = (title, start, isEnabled) =>
    isEnabled && h("a", { class: "button", href: routeUrl(path, { ...values, from: start || "" }) }, title);
  return h(
    "p",
    { class: "pages" },
    h(
      "span",
      null,
      length ? `${count(from + 1)}–${count(from + length)} of ${count(total)}` : `none of ${count(total)}`,
    ),
    link("Previous", Math.max(from - pageSize, 0), from > 0),
    link("Next", from + length, from + length < total),
  );
}

const MAX_HEADING_LENGTH = 60;

/** The heading for a topic or group. A long name gets a smaller font. */
export const nameHeading = (name) =>
  h("h1", { class: name.length > MAX_HEADING_LENGTH ? "name long" : "name" }, name);

export function empty(title, ...details) {
  return h(
    "div",
    { class: "empty" },
    h("p", { class: "title" }, title),
    details.length > 0 && h("p", null, ...details),
  );
}

export const property = (name, ...value) => h("div", null, h("dt", null, name), h("dd", null, ...value));

export const propertyList = (...rows) => h("dl", { class: "properties" }, ...rows);

/** Summarize the counts of offline, under-replicated and unconfirmed partitions. */
export function healthBadge({ leaderless, behind, unconfirmed }) {
  if (leaderless) return h("span", { class: "bad" }, `${count(leaderless)} offline`);
  if (behind) return h("span", { class: "warn" }, `${count(behind)} under-replicated`);
  if (unconfirmed) return h("span", { class: "warn" }, `${count(unconfirmed)} unconfirmed`);
  return h("span", { class: "good" }, "in sync");
}

export const isUnhealthy = ({ leaderless, behind, unconfirmed }) => leaderless + behind + unconfirmed > 0;

/** An empty list of a cluster with an authorizer, which silently omits what the user may not describe. */
export const nothingVisible = (noun) =>
  empty(
    `No ${noun} is visible.`,
    `This cluster has ACLs, and lists only the ${noun}s that the console’s user may describe.`,
  );

/** List a partition's replicas, and mark those outside the ISR or on an unresponsive broker. */
export function replicas({ replicas: all, in_sync: inSync }, cluster) {
  function replica(id) {
    if (!inSync.includes(id))
      return h("span", { class: "warn", title: `Replica ${id} is not in the ISR` }, `${id} (out of sync)`);
    if (cluster.unresponsive.some((broker) => broker.id === id))
      return h("span", { class: "warn" }, `${id} (no response)`);
    return String(id);
  }
  return all.map((id, index) => [index > 0 && ", ", replica(id)]);
}

/** Format a message as a sentence, with text in backquotes as code. A name or a URL at its start keeps its case. */
export function formatMessage(text) {
  const capitalized = text.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase());
  const sentence = `${capitalized}${/[.?]$/.test(text) ? "" : "."}`;
  return sentence.split("`").map((part, index) => (index % 2 ? h("code", null, part) : part));
}
