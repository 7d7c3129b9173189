// The dialogs for the changes of topics and groups that --write allows.

import { cell, formatMessage, table } from "./components.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { count, counted, humanize, time } from "./format.js";
import { routeUrl } from "./router.js";
import { refresh, showNotice } from "./shell.js";
import { withTimeZone } from "./time_input.js";

const MAX_RESET_ROWS = 500;

const strong = (text) => h("strong", { class: "name" }, text);
const warningLine = (text) => text && h("p", { class: "warn" }, text);

function refreshWithNotice(text) {
  showNotice(text);
  refresh();
}

function leaveWithNotice(list, text) {
  location.hash = routeUrl([list]);
  addEventListener("hashchange", () => showNotice(text), { once: true });
}

export function createTopic() {
  openDialog({
    title: "New topic",
    fields: [
      { name: "name", label: "Name", required: true },
      {
        name: "partitions",
        label: "Partitions",
        kind: "number",
        placeholder: "broker default",
      },
      { name: "replicas", label: "Replicas", kind: "number", placeholder: "broker default" },
      {
        name: "settings",
        label: "Settings",
        kind: "area",
        hint: "One per line, such as retention.ms=3600000",
      },
    ],
    route: "create-topic",
    request: ({ name, partitions, replicas, settings }) => ({
      name,
      partitions: partitions.trim(),
      replicas: replicas.trim(),
      settings: parseSettings(settings),
    }),
    summary: ({ name, partitions, replicas, settings }) => [
      h(
        "p",
        null,
        "Topic ",
        strong(name),
        " will be created with ",
        partitions ? counted(partitions, "partition") : "the default number of partitions",
        " and ",
        replicas ? counted(replicas, "replica") : "the default number of replicas",
        " per partition.",
      ),
      settings.length > 0 &&
        table(
          [["Setting"], ["Value"]],
          settings.map(([key, value]) => h("tr", null, cell(null, key), cell(null, settingValue(key, value)))),
        ),
    ],
    action: "Create topic",
    onApplied: ({ name }) => refreshWithNotice(`Created topic ${name}.`),
  });
}

/** Parse lines of NAME=VALUE. */
function parseSettings(text) {
  const lines = text.split("\n").map((line) => line.trim());
  return lines.filter(Boolean).map((line) => {
    const at = line.indexOf("=");
    if (at < 1) throw new Error(`“${line}” is not NAME=VALUE`);
    return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
  });
}

export function deleteTopic(name) {
  openDialog({
    title: "Delete topic",
    route: "delete-topic",
    request: () => ({ name }),
    summary: ({ offsets, uncounted_partitions: uncounted, warning }) => [
      h(
        "p",
        null,
        "This permanently deletes ",
        strong(name),
        ` with all of its records. It has ${counted(offsets, "offset")}`,
        uncounted > 0 && `, and those of ${counted(uncounted, "partition")} that could not be counted`,
        ".",
      ),
      warningLine(warning),
    ],
    confirmText: name,
    action: "Delete topic",
    isDangerous: () => true,
    onApplied: () => leaveWithNotice("topics", `Deleted topic ${name}.`),
  });
}

export function deleteGroup({ name }) {
  openDialog({
    title: "Delete group",
    route: "delete-group",
    request: () => ({ name }),
    summary: ({ partitions }) =>
      h(
        "p",
        null,
        "This permanently deletes ",
        strong(name),
        ` with its offsets for ${counted(partitions, "partition")}. Its consumers then start from their auto.offset.reset.`,
      ),
    confirmText: name,
    action: "Delete group",
    isDangerous: () => true,
    onApplied: () => leaveWithNotice("groups", `Deleted group ${name}.`),
  });
}

/** Show a setting's value, with its meaning. null is a value that is not known. */
function settingValue(name, value) {
  if (!value) return h("span", { class: "quiet" }, value === "" ? "empty" : "unknown");
  const isUnlimited = value === "-1" && name.startsWith("retention.");
  const meaning = isUnlimited ? "unlimited" : humanize(name, value);
  return [value, meaning && ` (${meaning})`].filter(Boolean);
}

/** Open the dialog for one row of the API's settings. */
export function changeSetting(topic, { name, value, own, doc }) {
  const restoreField = { name: "usesDefault", kind: "check", label: "Restore the broker default" };
  openDialog({
    title: `Change ${name}`,
    fields: [
      { name: "value", label: "Value", value: value ?? "", hint: doc && formatMessage(doc) },
      ...(own ? [restoreField] : []),
    ],
    route: "change-setting",
    request: (values) => ({ topic, setting: name, value: values.usesDefault ? undefined : values.value }),
    summary: (preview) => [
      h(
        "p",
        null,
        "In ",
        strong(topic),
        ", ",
        strong(name),
        preview.is_default ? " will be the broker default: " : " will be ",
        settingValue(name, preview.new),
      ),
      h("p", { class: "quiet" }, "Current value: ", settingValue(name, preview.current)),
      warningLine(preview.warning),
    ],
    action: "Change setting",
    isDangerous: ({ warning }) => warning !== null,
    onApplied: () => refreshWithNotice(`Changed ${name} of ${topic}.`),
  });
}

export function resetGroup({ name, topics }) {
  openDialog({
    title: "Reset offsets",
    fields: [
      {
        name: "to",
        label: "Reset to",
        value: "earliest",
        required: true,
        hint: "earliest, latest, an offset, a shift such as -10 or +10, or a time in your time zone, such as 2026-12-20 08:00",
      },
      {
        name: "topic",
        label: "Topic",
        kind: "choice",
        options: [["", "All consumed topics"], ...topics.map((each) => [each, each])],
      },
    ],
    route: "reset-group",
    request: ({ to, topic }) => ({ name, to: withTimeZone(to.trim()), topic }),
    summary: ({ time_ms: timeMs, rows }) => [
      h(
        "p",
        null,
        "Group ",
        strong(name),
        " will resume at these offsets",
        timeMs !== null && `, which are the first since ${time(timeMs, true)}`,
        ":",
      ),
      table(RESET_COLUMNS, rows.slice(0, MAX_RESET_ROWS).map(resetRow)),
      rows.length > MAX_RESET_ROWS && h("p", { class: "quiet" }, `and ${count(rows.length - MAX_RESET_ROWS)} more`),
    ],
    action: "Reset offsets",
    isDangerous: () => true,
    onApplied: () => refreshWithNotice(`Reset the offsets of group ${name}.`),
  });
}

const RESET_COLUMNS = [["Topic"], ["Partition", "number"], ["Committed", "number"], ["New", "number"]];

const resetRow = (row) =>
  h(
    "tr",
    null,
    cell("name", row.topic),
    cell("number", row.partition),
    cell("number", count(row.committed)),
    cell("number", count(row.new)),
  );
