// The Records tab of a topic: a list that loads more on demand, and the details of each opened record.

import { apiGet } from "./api.js";
import { cell, empty, formatMessage, healthBadge, isUnhealthy, table } from "./components.js";
import { copyCommand } from "./copy_command.js";
import { h } from "./dom.js";
import { bytes, count, counted, time } from "./format.js";
import { resendRecord } from "./produce.js";
import { addCoverage, decodingWarning, deferredWarning, isSearch, offlineWarning, waitingWarning } from "./record_coverage.js";
import { filters } from "./record_filters.js";
import { KEY_VIEWS, recordParts } from "./record_parts.js";
import { redraw, showNotice } from "./shell.js";
import { topicHead } from "./topics.js";

const CONTEXT_LENGTH = 10; // These characters on each side of a match stay visible in a narrow column.
const TIME_LENGTH = "12:00:00.000".length; // A longer timestamp includes the date.
const opened = new Map(); // By `keyOf`: the state for `recordParts`, or one with an error.
const FILTER_ERRORS = ["wrong", "missing"]; // The topic exists, so the filters are at fault.
let extension = { hash: null, pages: 1 }; // How many pages the user has asked for, and for which route.
const TRANSACTION_NOTES = {
  aborted: "Its transaction was aborted, so read_committed consumers skip this record.",
  pending: "Its transaction or an earlier one is still open, so read_committed consumers cannot read this record yet.",
};
const keyOf = (topic, row) => `${topic}:${row.partition}:${row.offset}:${row.digest}`;

export const records = {
  title: ({ path }) => path[1],
  head: topicHead,
  refreshMs: 5000,
  /** New records would move the rows that the user is reading. */
  isPaused: (data, { values }) =>
    !data.filterError &&
    ![...opened.values()].some((state) => state.error) &&
    (extension.pages > 1 || opened.size > 0 || isSearch(values) || values.offset || values.time_ms),
  async load({ path, values }, signal) {
    const query = { ...values, topic: path[1] };
    const { hash } = location;
    if (extension.hash !== hash) extension = { hash, pages: 1 };
    let [topic, page] = await Promise.all([apiGet("topic", { name: path[1] }, signal), firstPage(query, signal)]);
    // A refresh must not shorten the list. This is its last wait, so it includes a page that the user asks for meanwhile.
    for (let loaded = 1; loaded < extension.pages && page.cursor; loaded++) page = await withNextPage(page, query, signal);
    const visible = new Set(page.rows.map((row) => keyOf(path[1], row)));
    for (const [key, state] of opened) {
      if (!visible.has(key)) opened.delete(key);
      else if (state.error) loadRecord(state);
    }
    return { topic, query, hash, ...page };
  },
  draw(data, { path, values }, cluster) {
    const { topic, rows, query } = data;
    const sizes = [counted(topic.partition_count, "partition")];
    if (topic.offsets !== null) sizes.push(counted(topic.offsets, "offset"));
    if (topic.bytes !== null) sizes.push(bytes(topic.bytes));
    const isDated = rows.some((row) => time(row.timestamp).length > TIME_LENGTH);
    const top = [
      h("p", { class: "quiet" }, sizes.join(", "), isUnhealthy(topic) && [", ", healthBadge(topic)]),
      filters(topic, values),
    ];
    if (data.hash !== location.hash) return [top, h("p", { class: "waiting" }, "Loading…")];
    if (data.filterError) return [top, empty("These filters cannot be applied.", formatMessage(data.filterError))];
    return [
      top,
      h(
        "div",
        { role: "status" },
        offlineWarning(data),
        waitingWarning(data),
        deferredWarning(data),
        isSearch(query) && decodingWarning(data, ", so matches may be missing"),
      ),
      rows.length
        ? table(
            COLUMNS,
            rows.map((row) => recordRows(path[1], row, query.keys, cluster)),
            { class: `records${isDated ? " dated" : ""}${query.keys === "uuid" ? " uuids" : ""}` },
          )
        : emptyState(data),
      pager(data),
      rows.length > 0 && copyCommand(query, cluster),
    ];
  },
};

async function firstPage(query, signal) {
  try {
    return await apiGet("records", query, signal);
  } catch (error) {
    if (!FILTER_ERRORS.includes(error.kind)) throw error;
    return { rows: [], filterError: error.message };
  }
}

async function withNextPage(page, query, signal) {
  const next = await apiGet("records", { ...query, cursor: page.cursor }, signal);
  return { ...addCoverage(page, next), rows: [...page.rows, ...next.rows] };
}

const COLUMNS = [["Time"], ["Partition", "number"], ["Offset", "number"], ["Key"], ["Value"]];

function recordRows(topic, row, keyView, cluster) {
  const key = keyOf(topic, row);
  const state = opened.get(key);
  if (row.trouble) {
    const message = `This record cannot be shown: ${row.trouble}.`;
    return h(
      "tr",
      { "data-key": key },
      cell("when", "–"),
      cell("number", row.partition),
      cell("number", count(row.offset)),
      h("td", { colspan: 2, class: "warn" }, message),
    );
  }
  const button = h(
    "button",
    {
      class: "open",
      "aria-expanded": String(Boolean(state)),
      "aria-label": `Record ${row.offset} of partition ${row.partition}`,
    },
    time(row.timestamp),
  );
  const matchIn = (part) => row.matches.filter(({ place }) => place === part).map(excerpt)[0];
  const otherMatches = row.matches.filter(({ place }) => place !== "key" && place !== "value");
  const view = KEY_VIEWS.includes(keyView) && row.key?.[keyView] ? keyView : undefined;
  return [
    h(
      "tr",
      { class: "record", "data-key": key, onclick: () => toggle(topic, row, key) },
      cell("when", button),
      cell("number", row.partition),
      cell("number", row.offset),
      cell("key", matchIn("key") ?? row.key?.[view] ?? preview(row.key)),
      cell("value", transactionBadge(row), matchIn("value") ?? preview(row.value), otherMatches.map(excerpt)),
    ),
    state &&
      h(
        "tr",
        { class: "details", "data-key": `${key} details` },
        h("td", { colspan: 5 }, details(state, view, cluster)),
      ),
  ];
}

const transactionBadge = ({ transaction }) =>
  transaction && h("small", { class: "transaction warn", title: TRANSACTION_NOTES[transaction] }, transaction);

/** Render the start of a key or value. */
function preview(data) {
  if (data === null) return h("span", { class: "quiet" }, "null");
  if (data.decoded) return preview(data.decoded);
  if (data.size === 0) return h("span", { class: "quiet" }, "empty");
  const shown = data.text ?? h("span", { class: "hex" }, data.hex.replace(/../g, "$& "));
  return [data.start && "…", shown];
}

/** Render a match on one line. Where space is short, the text around it is shortened first. */
function excerpt({ place, before, text, after }) {
  const [head, tail] = [[...before], [...after]];
  const context = (characters) => characters.join("");
  return h(
    "span",
    { class: "excerpt" },
    place !== "key" && place !== "value" && h("small", null, `${place}: `),
    head.length > CONTEXT_LENGTH && h("span", { class: "before" }, context(head.slice(0, -CONTEXT_LENGTH))),
    h(
      "span",
      { class: "match" },
      context(head.slice(-CONTEXT_LENGTH)),
      h("mark", null, text),
      context(tail.slice(0, CONTEXT_LENGTH)),
    ),
    tail.length > CONTEXT_LENGTH && h("span", { class: "after" }, context(tail.slice(CONTEXT_LENGTH))),
  );
}

async function toggle(topic, row, key) {
  if (String(getSelection())) return; // The user is selecting text.
  if (opened.delete(key)) return redraw();
  const state = { source: { topic, partition: row.partition, offset: row.offset, digest: row.digest } };
  opened.set(key, state);
  redraw();
  await loadRecord(state);
}

async function loadRecord(state) {
  try {
    state.record = await apiGet("record", state.source);
    state.error = null;
  } catch (error) {
    state.error = error;
  }
  redraw();
}

function details(state, keyView, cluster) {
  if (state.error) return h("p", { class: "warn" }, formatMessage(state.error.message));
  if (!state.record) return h("p", { class: "quiet" }, "Loading…");
  const { record, source } = state;
  const resend = () => resendRecord(source, record, cluster.has_schemas);
  return [
    h(
      "p",
      { class: "quiet position" },
      `${time(record.timestamp, true)}, partition ${record.partition}, offset ${record.offset}`,
      cluster.may_write && h("button", { class: "resend", onclick: resend }, "Resend"),
    ),
    record.transaction && h("p", { class: "warn" }, TRANSACTION_NOTES[record.transaction]),
    recordParts(state, redraw, keyView),
  ];
}

function emptyState({ cursor, query, offline_partitions: offline }) {
  if (cursor) return empty("No matches so far.");
  if (offline > 0) return empty("Nothing to show so far.", "The partitions that were not read may have such records.");
  if (query.field?.trim())
    return empty(
      query.search ? "No record matches both the search and the field." : "No record matches the field.",
      "Names and values must match exactly, including case. ",
      formatMessage("Examples of fields: `status`, `customer.id`, `key`, `key.id`, `header.trace`"),
    );
  if (isSearch(query)) return empty("No key, value or header matches the search.");
  const isFiltered = query.partition || query.offset || query.time_ms;
  return empty(isFiltered ? "No records match these filters." : "This topic has no records.");
}

/** Show the progress of a search, and the button that loads more. */
function pager(page) {
  const { cursor, query, searched, searched_to_ms: reached } = page;
  const direction = query.order === "oldest" ? "newer" : "older";
  const title = `${isSearch(query) ? "Search" : "Show"} ${page.waiting_partitions || page.deferred_offsets ? "more" : direction} records`;
  const loadMore = async ({ target: button }) => {
    if (page.isLoading) return;
    const firstNew = page.rows.length;
    page.isLoading = true;
    extension.pages++;
    redraw();
    try {
      Object.assign(page, await withNextPage(page, query));
    } catch (error) {
      if (extension.hash === page.hash) extension.pages--;
      showNotice(error.message);
    }
    page.isLoading = false;
    const hadFocus = document.activeElement === button;
    redraw();
    if (hadFocus) focusAfterLoading(firstNew, button);
  };
  const upTo = reached === null ? "" : `, ${query.order === "oldest" ? "up" : "back"} to ${time(reached)}`;
  const progress = cursor
    ? `Paused after ${counted(searched, "record")}${upTo}.`
    : `${counted(searched, "record")} searched.`;
  return h(
    "p",
    { class: page.rows.length ? "pages" : "pages centered", tabindex: "-1" },
    isSearch(query) && h("span", null, progress),
    cursor && h("button", { onclick: loadMore, "aria-busy": String(Boolean(page.isLoading)) }, title),
  );
}

/** Let the keyboard continue at the first new row, or else at the button or where it was. */
function focusAfterLoading(firstNew, button) {
  const row = document.querySelectorAll(".records tbody tr:not(.details)")[firstNew];
  const fallback = button.isConnected ? button : document.querySelector(".pages");
  (row?.querySelector("button") ?? fallback)?.focus();
}
