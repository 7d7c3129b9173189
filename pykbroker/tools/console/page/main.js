// The entry point: routing and keyboard shortcuts.

import { acls, users } from "./access.js";
import { brokers, brokerSettings } from "./brokers.js";
import { group, groups, topicGroups } from "./groups.js";
import { pollLags } from "./lag.js";
import { records } from "./records.js";
import { requests } from "./requests.js";
import { subject, subjects } from "./schemas.js";
import { refresh, start } from "./shell.js";
import { partitions, settings, topics } from "./topics.js";

function viewFor({ path: [kind, name, part] }) {
  if (kind === "groups") return name === undefined ? groups : group;
  if (kind === "brokers") return name === undefined ? brokers : brokerSettings;
  if (kind === "schemas") return name === undefined ? subjects : subject;
  if (kind === "access") return name === undefined ? acls : users;
  if (kind === "requests") return requests;
  if (name === undefined) return topics;
  return { partitions, groups: topicGroups, settings }[part] ?? records;
}

const ROW_STEPS = { ArrowDown: 1, ArrowUp: -1 };

function onKey(event) {
  const { key, target } = event;
  if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog[open]")) return;
  if (target.matches("input, select, textarea")) {
    if (key === "Escape") target.blur();
    else if (key === "ArrowDown" && target.matches(".search") && moveFocus(1, document.body)) event.preventDefault();
    return;
  }
  if (key === "/") document.querySelector(".search")?.focus();
  else if (key === "r") refresh();
  else if (!(key in ROW_STEPS) || !moveFocus(ROW_STEPS[key], target)) return;
  event.preventDefault();
}

/** Move the focus by `delta` table rows. Return false outside a table, where the arrow keys scroll. */
function moveFocus(delta, target) {
  const rows = [...document.querySelectorAll("tbody tr:not(.details) > td:first-child :is(a, button)")];
  const at = rows.indexOf(target);
  if (at < 0 && !target.matches("body, main")) return false;
  const next = rows[at + delta];
  next?.focus();
  return Boolean(next);
}

document.addEventListener("keydown", onKey);
document.querySelector(".skip").onclick = (event) => {
  event.preventDefault();
  document.getElementById("content").focus();
};
start(viewFor);
pollLags();
