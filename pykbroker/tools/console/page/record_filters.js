// The controls above the list of records. Their values are in the route, and are the parameters of the API.

import { applyTyped, queryField, searchField } from "./components.js";
import { h } from "./dom.js";
import { downloadRecords } from "./download.js";
import { day, time } from "./format.js";
import { currentRoute, setQuery } from "./router.js";
import { refresh } from "./shell.js";

const MAX_PARTITION_OPTIONS = 1000;
const SEARCH_DEBOUNCE_MS = 600; // A search can read a lot of data.
const FIELD_HELP = "A field of the value, such as status or customer.id; or key, key.id or header.NAME";

export function filters(topic, values) {
  const option = (name, value, title) =>
    h("option", { value, selected: (values[name] ?? "") === value }, title);
  const select = (name, label, ...options) =>
    h(
      "select",
      { "aria-label": label, onchange: (event) => setQuery({ [name]: event.target.value }) },
      options,
    );
  const numbers = new Set(
    Array.from({ length: Math.min(topic.partition_count, MAX_PARTITION_OPTIONS) }, (_, number) =>
      String(number),
    ),
  );
  if (values.partition) numbers.add(values.partition);
  const isOldest = values.order === "oldest";
  const input = (name, placeholder, title) => queryField(name, { placeholder, title }, SEARCH_DEBOUNCE_MS);
  const download = () => {
    applyTyped();
    downloadRecords({ ...currentRoute().values, topic: topic.name });
  };
  const byContent = h(
    "div",
    { class: "filters" },
    searchField("Search keys, values and headers", SEARCH_DEBOUNCE_MS),
    h("label", { class: "field" }, "Field", input("field", "e.g. customer.id", FIELD_HELP)),
    h("label", { class: "field" }, "equals", input("equals", "anything", "The field's exact value")),
    values.equals && !values.field && h("span", { class: "warn" }, "Enter a field to compare."),
  );
  const byPosition = h(
    "div",
    { class: "filters" },
    select(
      "partition",
      "Partition",
      option("partition", "", "All partitions"),
      [...numbers].map((each) => option("partition", each, `Partition ${each}`)),
    ),
    select("order", "Order", option("order", "", "Newest first"), option("order", "oldest", "Oldest first")),
    h(
      "label",
      null,
      isOldest ? "from offset" : "up to offset",
      h("input", {
        class: "offset",
        inputmode: "numeric",
        pattern: "[0-9]*",
        placeholder: isOldest ? "first" : "last",
        value: values.offset ?? "",
        onchange: (event) => setQuery({ offset: event.target.value.replace(/\D/g, ""), time_ms: "" }),
      }),
    ),
    h(
      "label",
      { class: "time" },
      "or time",
      h("input", {
        type: "datetime-local",
        step: "1",
        value: values.time_ms ? toDatetimeLocal(Number(values.time_ms)) : "",
        min: "1970-01-02T00:00", // A year that is being typed passes through 0002, 0020 and 0202.
        onchange: ({ target: { validity, value } }) =>
          validity.valid && setQuery({ time_ms: value ? new Date(value).getTime() : "", offset: "" }),
      }),
    ),
    select(
      "keys",
      "View of keys",
      option("keys", "", "Keys: automatic"),
      option("keys", "integer", "Keys: integer"),
      option("keys", "uuid", "Keys: UUID"),
    ),
    h("button", { onclick: refresh }, "Refresh"),
    h(
      "button",
      { class: "download", title: "Save all matching records as JSON Lines", onclick: download },
      "Download",
    ),
  );
  return [byContent, byPosition];
}

function toDatetimeLocal(ms) {
  const date = new Date(ms);
  return Number.isNaN(date.getTime()) ? "" : `${day(date)}T${time(ms, true).slice(11, 19)}`;
}
