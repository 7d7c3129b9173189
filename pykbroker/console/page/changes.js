// The dialogs for the changes that --write allows.

import { apiGet, apiPost } from "./api.js";
import { cell, formatMessage, table } from "./components.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { bytes, count, counted, humanize } from "./format.js";
import { bytesField, createDraft, encodeDraft, headersField } from "./record_form.js";
import { bestFormat, renderBytes } from "./record_text.js";
import { routeUrl } from "./router.js";
import { refresh, showNotice } from "./shell.js";

const parseInteger = (text) => (/^\d+$/.test(text) ? Number(text) : text || undefined);
const strong = (text) => h("strong", { class: "name" }, text);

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
    summary: ({ name, partitions, replicas, settings }) => [
      h(
        "p",
        null,
        "Topic ",
        strong(name),
        " will be created",
        partitions && ` with ${counted(Number(partitions), "partition")}`,
        replicas && `, ${counted(Number(replicas), "replica")} each`,
        ".",
      ),
      parseSettings(settings).length > 0 &&
        table(
          [["Setting"], ["Value"]],
          parseSettings(settings).map(([key, value]) => h("tr", null, cell(null, key), cell(null, value))),
        ),
    ],
    action: "Create topic",
    async act({ name, partitions, replicas, settings }) {
      await apiPost("create-topic", {
        name,
        partitions: parseInteger(partitions),
        replicas: parseInteger(replicas),
        settings: parseSettings(settings),
      });
      showNotice(`Created topic ${name}.`);
      refresh();
    },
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
    async summary() {
      const { records, bytes: size } = await apiGet("topic", { name });
      return h(
        "p",
        null,
        "This permanently deletes ",
        strong(name),
        ` with ${counted(records, "record")} (${bytes(size)}).`,
      );
    },
    confirmText: name,
    action: "Delete topic",
    isDangerous: () => true,
    async act() {
      await apiPost("delete-topic", { name });
      location.hash = routeUrl(["topics"]);
      addEventListener("hashchange", () => showNotice(`Deleted topic ${name}.`), { once: true });
    },
  });
}

export function deleteGroup({ name, partition_count: partitions }) {
  openDialog({
    title: "Delete group",
    summary: () =>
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
    async act() {
      await apiPost("delete-group", { name });
      location.hash = routeUrl(["groups"]);
      addEventListener("hashchange", () => showNotice(`Deleted group ${name}.`), { once: true });
    },
  });
}

/** Open the dialog for a new record. `hasSchemas` is true if the console has a schema registry. */
export function produce(topic, hasSchemas) {
  const blank = { size: 0, text: "", decoded: hasSchemas ? { size: 0, text: "" } : undefined };
  writeRecord("Produce record", topic, {
    partition: "",
    key: null,
    value: blank,
    headers: [],
    has_all_headers: true,
  });
}

/** Open the dialog for resending a record from the API. */
export function resendRecord(topic, record) {
  writeRecord("Resend record", topic, record, {
    topic,
    partition: record.partition,
    offset: record.offset,
  });
}

/** `initial` has the fields' initial values. The server copies unedited parts from the record at `like`. */
function writeRecord(title, topic, initial, like = undefined) {
  const key = createDraft(initial.key);
  const value = createDraft(initial.value);
  const headers = initial.headers.map(([name, value]) => ({ name, value: createDraft(value) }));
  const encodeAll = () => ({
    key: encodeDraft(key, "Key"),
    value: encodeDraft(value, "Value"),
    headers: headers.map((each, index) => [each.name, encodeDraft(each.value, `Header ${index + 1}`)]),
  });
  const before = encodeAll();
  /** Return only the parts that the user has changed. */
  const edited = () => {
    const parts = Object.entries(encodeAll());
    return Object.fromEntries(
      parts.filter(([name, part]) => !like || JSON.stringify(part) !== JSON.stringify(before[name])),
    );
  };
  // The original partition number does not apply to another topic.
  const partitionOf = ({ to, partition }) =>
    like && to !== topic && partition === String(initial.partition) ? "" : partition;
  openDialog({
    title,
    fields: [
      { draw: () => bytesField("Value", value, 8) },
      { draw: () => bytesField("Key", key, 1) },
      { draw: () => headersField(headers, initial.has_all_headers ? 0 : initial.header_count) },
      { name: "to", label: "Topic", value: topic, required: true },
      {
        name: "partition",
        label: "Partition",
        kind: "number",
        value: String(initial.partition),
        placeholder: "chosen by key",
      },
    ],
    summary(values) {
      const parts = edited();
      const partition = partitionOf(values);
      return [
        h(
          "p",
          null,
          "This record will be produced to ",
          strong(values.to),
          partition ? `, partition ${partition}` : ", to the partition for its key",
          ". This cannot be undone.",
        ),
        ["value", "key", "headers"].map((name) =>
          previewSection(name, name in parts ? parts[name] : undefined),
        ),
      ];
    },
    action: "Produce",
    async act(values) {
      await apiPost("produce", {
        topic: values.to,
        partition: parseInteger(partitionOf(values)),
        like,
        ...edited(),
      });
      showNotice(`Produced 1 record to ${values.to}.`);
      refresh();
    },
  });
}

/** Preview the key, the value or the headers. `part` is undefined if it is unchanged. */
function previewSection(name, part) {
  const title = h("h3", null, `${name[0].toUpperCase()}${name.slice(1)}`);
  const quiet = (text) => h("p", { class: "quiet" }, text);
  if (part === undefined) return [title, quiet("unchanged")];
  if (name !== "headers") return [title, previewBytes(part)];
  const rows = part.map(([header, value]) => [h("dt", null, header), h("dd", null, previewBytes(value))]);
  return [title, part.length ? h("dl", { class: "headers" }, rows) : quiet("none")];
}

function previewBytes(part) {
  if (part?.schema !== undefined) return previewBytes({ text: part.schema });
  if (part === null || part.text === "" || part.hex === "")
    return h("span", { class: "quiet" }, part === null ? "null" : "empty");
  return h("pre", { tabindex: "0" }, renderBytes(part, bestFormat(part)));
}

/** Open the dialog for one row of the API's settings. */
export function changeSetting(topic, { name, value: current, own, otherwise, doc }) {
  const formatValue = (value) => [
    value || h("span", { class: "quiet" }, value === "" ? "empty" : "broker default"),
    " ",
    h("small", null, humanize(name, value)),
  ];
  const next = (values) => (values.usesDefault ? undefined : values.value);
  const restoreField = {
    name: "usesDefault",
    kind: "check",
    label: h(
      "span",
      null,
      "Restore the broker default",
      otherwise !== null && [": ", formatValue(otherwise)],
    ),
  };
  let warning = null;
  openDialog({
    title: `Change ${name}`,
    fields: [
      { name: "value", label: "Value", value: current ?? "", hint: doc && formatMessage(doc) },
      ...(own ? [restoreField] : []),
    ],
    async summary(values) {
      ({ warning } = await apiPost("change-setting", { topic, setting: name, value: next(values) }));
      return [
        h(
          "p",
          null,
          "In ",
          strong(topic),
          ", ",
          strong(name),
          " will be ",
          formatValue(next(values) ?? otherwise),
        ),
        h("p", { class: "quiet" }, "Current value: ", formatValue(current)),
        warning && h("p", { class: "warn" }, warning),
      ];
    },
    action: "Change setting",
    isDangerous: () => warning !== null,
    async act(values) {
      await apiPost("change-setting", { topic, setting: name, value: next(values), execute: 1 });
      showNotice(`Changed ${name} of ${topic}.`);
      refresh();
    },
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
        hint: "earliest, latest, an offset, a shift such as -10 or +10, or a time such as 2026-12-20T08:00",
      },
      {
        name: "topic",
        label: "Topic",
        kind: "choice",
        options: [["", "All consumed topics"], ...topics.map((each) => [each, each])],
      },
    ],
    async summary({ to: target, topic }) {
      const steps = await apiPost("reset-group", { name, to: target, topic });
      const row = (step) =>
        h(
          "tr",
          null,
          cell("name", step.topic),
          cell("number", step.partition),
          cell("number", count(step.committed)),
          cell("number", count(step.new)),
        );
      return [
        h("p", null, "Group ", strong(name), " will resume at these offsets:"),
        table(
          [["Topic"], ["Partition", "number"], ["Committed", "number"], ["New", "number"]],
          steps.slice(0, 500).map(row),
        ),
        steps.length > 500 && h("p", { class: "quiet" }, `and ${count(steps.length - 500)} more`),
      ];
    },
    action: "Reset offsets",
    isDangerous: () => true,
    async act({ to: target, topic }) {
      await apiPost("reset-group", { name, to: target, topic, execute: 1 });
      showNotice(`Reset the offsets of group ${name}.`);
      refresh();
    },
  });
}
