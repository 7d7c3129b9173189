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

/** Return the format for a new key and for a new value: "schema" if the topic has a subject for it. */
async function newFormats(topic, hasSchemas) {
  // If the registry fails, the preview says so.
  const subjects = hasSchemas ? await apiGet("topic-subjects", { name: topic }).catch(() => ({})) : {};
  return { key: subjects.key ? "schema" : "text", value: subjects.value ? "schema" : "text" };
}

/** `initial` has the fields' initial values. The server copies unedited parts from the record at `like`. */
function recordDialog(title, topic, initial, like, hasSchemas) {
  let key;
  let value;
  const headers = initial.headers.map(([name, data]) => ({ name, value: createDraft(data) }));

  const loadFields = async () => {
    const formats = await newFormats(topic, hasSchemas);
    key = createDraft(initial.key, formats.key);
    value = createDraft(initial.value, formats.value);
    return [
      { draw: () => bytesField("Value", value, { rows: 8, hasSchemas }) },
      { draw: () => bytesField("Key", key, { hasSchemas }) },
      { draw: () => headersField(headers, hasWholeHeaders(initial) ? 0 : initial.header_count) },
      { name: "to", label: "Topic", value: topic, required: true },
      { name: "partition", label: "Partition", kind: "number", placeholder: "automatic" },
    ];
  };

  const isSameHeader = (header, index) => {
    const [name, data] = initial.headers[index];
    return header.name === name && header.value.original === data && isUnchanged(header.value);
  };
  const request = ({ to, partition }) => {
    const body = { topic: to, partition: partition.trim(), like };
    if (!like || !isUnchanged(key)) body.key = encodeDraft(key, "Key");
    if (!like || !isUnchanged(value)) body.value = encodeDraft(value, "Value");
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
