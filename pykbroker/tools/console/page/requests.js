// The Requests view, which shows the request log of a `pykbroker dev` broker.

import { apiGet } from "./api.js";
import { cell, empty, pagination, searchField, table } from "./components.js";
import { h } from "./dom.js";
import { count, time } from "./format.js";
import { setQuery } from "./router.js";
import { redraw } from "./shell.js";

const REQUESTS_PER_PAGE = 200;
const opened = new Map(); // The loaded request or the error, by request number.

export const requests = {
  title: () => "Requests",
  refreshMs: 2000,
  /** New requests would move an opened row, and the rows of the later pages. */
  isPaused: ({ from, rows }) => from > 0 || rows.some((row) => opened.has(row.number)),
  load: ({ values }, signal) => apiGet("requests", values, signal),
  draw({ all, fitting, from, rows }, { values }) {
    const onchange = (event) => setQuery({ polls: event.target.checked ? "1" : "", from: "" });
    const polls = h("input", { type: "checkbox", checked: values.polls === "1", onchange });
    return [
      h(
        "div",
        { class: "bar" },
        h("h1", null, "Requests ", h("small", null, count(all))),
        searchField("Search requests and errors"),
        h("label", { class: "check" }, polls, "Show fetches and heartbeats"),
      ),
      rows.length
        ? table(
            [["Time"], ["Request"], ["Topics and groups"], ["Client"], ["Faults and errors"]],
            rows.map(requestRows),
            {
              class: "requests",
            },
          )
        : empty(all ? "No request matches the filters." : "No client has sent a request yet."),
      pagination(from, rows.length, fitting, REQUESTS_PER_PAGE),
    ];
  },
};

function requestRows(row) {
  const state = opened.get(row.number);
  const button = h(
    "button",
    {
      class: "open",
      "aria-expanded": String(Boolean(state)),
      "aria-label": `${row.api}, request ${row.number}`,
    },
    time(row.at_ms),
  );
  return [
    h(
      "tr",
      { class: "record", "data-key": row.number, onclick: () => toggle(row.number) },
      cell("when", button),
      cell("api", row.api, h("small", null, ` v${row.version}`)),
      cell("resources", [...row.topics, ...row.groups.map((name) => `group ${name}`)].join(", ")),
      cell("client", row.client ?? row.peer),
      cell("errors", h("span", { class: "warn" }, [...row.faults, ...row.errors].join(", ")), firstFailure(row)),
    ),
    state &&
      h(
        "tr",
        { class: "details", "data-key": `${row.number} details` },
        h("td", { colspan: 5 }, details(state)),
      ),
  ];
}

/** Name the resource of the first error and the broker's message. The opened row has the other errors too. */
function firstFailure({ failures }) {
  if (!failures.length) return null;
  const [resource, , message] = failures[0];
  const text = [resource, message].filter(Boolean).join(": ");
  return text && h("div", { title: text }, text, failures.length > 1 && ", and others");
}

async function toggle(number) {
  if (String(getSelection())) return;
  if (opened.delete(number)) return redraw();
  opened.set(number, {});
  try {
    opened.set(number, { request: await apiGet("request", { number }) });
  } catch (error) {
    opened.set(number, { error });
  }
  redraw();
}

function details({ request, error }) {
  if (error) return h("p", { class: "warn" }, error.message);
  if (!request) return h("p", { class: "quiet" }, "Loading…");
  return [
    h("p", { class: "quiet" }, `From ${request.peer}`),
    request.failures.map((failure) => h("p", { class: "warn" }, failure.filter(Boolean).join(": "))),
    h("pre", { tabindex: "0" }, request.body, request.size > request.body.length && "…"),
  ];
}
