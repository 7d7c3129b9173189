// The dialogs that produce a new record, or a copy of an existing one.

import { apiGet } from "./api.js";
import { openDialog } from "./dialog.js";
import { h, render } from "./dom.js";
import { bytesField, createDraft, EMPTY, encodeDraft, headersField, isUnchanged } from "./record_form.js";
import { hasWholeHeaders, recordParts } from "./record_parts.js";
import { refresh, showNotice } from "./shell.js";

const BLANK_RECORD = { key: null, value: EMPTY, headers: [], header_count: 0 };
const PARTITION_REASONS = {
  requested: "",
  original: ", like the original",
  key: ", which its key selects",
  "key-crc32": ", which its key selects with librdkafka's partitioner, like the other keys of this topic",
  random: ", which was chosen at random",
};

/** Open the dialog for a new record. `hasSchemas` is true if the console has a schema registry. */
export function produce(topic, hasSchemas) {
  recordDialog("Produce record", topic, BLANK_RECORD, undefined, hasSchemas);
}

/** Open the dialog for resending a record from the API. `source` has the parameters with which it was read. */
export function resendRecord(source, record, hasSchemas) {
  recordDialog("Resend record", source.topic, record, source, hasSchemas);
}

/** Return the Protobuf messages of the topic's subjects, as {key, value}. A part without a subject has no list. */
async function loadSubjects(topic, hasSchemas) {
  // If the registry fails, the preview says so.
  return hasSchemas ? apiGet("topic-subjects", { name: topic }).catch(() => ({})) : {};
}

/** Return a list with the field that selects a Protobuf message, if there is a choice. */
function messageChoice(part, messages, isResend) {
  if (!(messages?.length > 1)) return [];
  const automatic = ["", isResend ? "like the original" : "like the topic’s newest record"];
  const options = [automatic, ...messages.map((name) => [name, name])];
  return [{ name: `${part}_message`, label: `Protobuf message of the ${part}`, kind: "choice", options }];
}

/** `initial` has the fields' initial values. The server copies unedited parts from the record at `like`. */
function recordDialog(title, topic, initial, like, hasSchemas) {
  let key;
  let value;
  const headers = initial.headers.map(([name, data]) => ({ name, value: createDraft(data) }));

  const loadFields = async () => {
    const subjects = await loadSubjects(topic, hasSchemas);
    key = createDraft(initial.key, subjects.key ? "schema" : "text");
    value = createDraft(initial.value, subjects.value ? "schema" : "text");
    return [
      { draw: () => bytesField("Value", value, { rows: 8, hasSchemas }) },
      ...messageChoice("value", subjects.value, Boolean(like)),
      { draw: () => bytesField("Key", key, { hasSchemas }) },
      ...messageChoice("key", subjects.key, Boolean(like)),
      { draw: () => headersField(headers, hasWholeHeaders(initial) ? 0 : initial.header_count) },
      { name: "to", label: "Topic", value: topic, required: true },
      { name: "partition", label: "Partition", kind: "number", placeholder: "automatic" },
    ];
  };

  const isSameHeader = (header, index) => {
    const [name, data] = initial.headers[index];
    return header.name === name && header.value.original === data && isUnchanged(header.value);
  };
  const request = ({ to, partition, ...messages }) => {
    const body = { topic: to, partition: partition.trim(), like, ...messages };
    if (!like || !isUnchanged(key) || messages.key_message) body.key = encodeDraft(key, "Key");
    if (!like || !isUnchanged(value) || messages.value_message) body.value = encodeDraft(value, "Value");
    const hasSameHeaders = headers.length === initial.headers.length && headers.every(isSameHeader);
    if (!hasSameHeaders)
      body.headers = headers.map((header, index) => [header.name, encodeDraft(header.value, `Header ${index + 1}`)]);
    return body;
  };

  openDialog({
    title,
    fields: loadFields(),
    route: "produce",
    request,
    summary,
    action: "Produce",
    uncertainty: "the record may have been written",
    isDangerous: ({ warnings }) => warnings.length > 0,
    onApplied(record) {
      showNotice(`Produced 1 record to ${record.topic}, partition ${record.partition}.`);
      refresh();
    },
  });
}

function summary(record) {
  const parts = h("div", null);
  const state = { record };
  const draw = () => render(parts, recordParts(state, draw));
  draw();
  return [
    h(
      "p",
      null,
      "This record will be produced to ",
      h("strong", { class: "name" }, record.topic),
      `, partition ${record.partition}${PARTITION_REASONS[record.partition_reason]}. This cannot be undone.`,
    ),
    record.warnings.map((text) => h("p", { class: "warn" }, text)),
    parts,
  ];
}
