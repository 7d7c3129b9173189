// The key, the value and the headers of one record: an opened one, or the preview of one that will be produced.

import { apiGet } from "./api.js";
import { h } from "./dom.js";
import { bytes, counted } from "./format.js";
import { bestFormat, isWhole, loadedSize, renderBytes, toBytes, toHex } from "./record_text.js";
import { routeUrl } from "./router.js";
import { showNotice } from "./shell.js";

const FORMATS = { schema: "Decoded", json: "JSON", text: "Text", hex: "Hex", integer: "Integer", uuid: "UUID" };
const TITLES = { key: "Key", value: "Value" };
export const KEY_VIEWS = ["integer", "uuid"];

export const hasWholeHeaders = ({ headers, header_count: total }) =>
  headers.length === total && headers.every(([, value]) => isWhole(value));

/**
 * Draw the parts of `state.record`, whose large parts the API has truncated.
 *
 * state.source: The parameters that read the record, with which the rest is loaded on request. A preview has none.
 * state.key, state.value: The formats that the user has chosen.
 * redraw(): Called when the state has changed.
 */
export function recordParts(state, redraw, keyView = undefined) {
  return [
    bytesSection("key", state, redraw, keyView),
    bytesSection("value", state, redraw),
    state.record.header_count > 0 && headersSection(state, redraw),
  ];
}

const section = (heading, ...content) => h("section", { class: "part" }, h("h2", null, heading), content);
const button = (title, onclick, attributes = {}) => h("button", { ...attributes, type: "button", onclick }, title);
const quiet = (text) => h("span", { class: "quiet" }, text);
const loadWhole = (state) => apiGet("record", { ...state.source, whole: 1 });

function bytesSection(part, state, redraw, keyView) {
  const data = state.record[part];
  if (data === null) return section(TITLES[part], h("p", { class: "quiet" }, "null"));
  const best = data.decoded ? "schema" : bestFormat(data);
  const format = state[part] ?? keyView ?? best;
  const formats = best === "schema" || best === "json" ? [best, "text", "hex"] : ["text", "hex"];
  formats.push(...KEY_VIEWS.filter((view) => view in data));
  const choose = (chosen) => () => {
    state[part] = chosen;
    redraw();
  };
  const buttons = formats.map((each) => button(FORMATS[each], choose(each), { "aria-pressed": String(each === format) }));
  if (state.source && navigator.clipboard) buttons.push(button("Copy", (event) => copy(event.target, state, part, format)));
  const shown = bytesIn(data, format);
  return section(
    [TITLES[part], h("small", null, bytes(data.size)), h("span", { class: "formats" }, buttons)],
    data.schema && schemaLine(data.schema),
    data.reason && !KEY_VIEWS.includes(format) && h("p", { class: "warn" }, `Decoding failed: ${data.reason}`),
    h("pre", { tabindex: "0" }, renderPart(data, format)),
    !isWhole(shown) && truncationNote(`Showing the first ${sizes(shown)}.`, state, redraw),
  );
}

const bytesIn = (data, format) => (format === "schema" ? data.decoded : data);
const sizes = (data) => `${bytes(loadedSize(data))} of ${bytes(data.size)}`;

function renderPart(data, format) {
  if (KEY_VIEWS.includes(format)) return data[format];
  const shown = bytesIn(data, format);
  return renderBytes(shown, format === "schema" ? bestFormat(shown) : format);
}

/** Name a part's schema. The links open a new tab, so that a dialog or a search is not lost. */
function schemaLine({ id, versions, message_type: messageType }) {
  const link = ([subject, version]) =>
    h("a", { href: routeUrl(["schemas", subject], { version }), target: "_blank" }, `${subject} version ${version}`);
  return h(
    "p",
    { class: "quiet origin" },
    `Schema ${id}`,
    versions.map((version) => [", ", link(version)]),
    messageType && `, message ${messageType}`,
  );
}

function truncationNote(text, state, redraw) {
  const showAll = async ({ target }) => {
    target.closest("section").querySelector("pre, dl").focus(); // The button will disappear.
    try {
      state.record = await loadWhole(state);
      redraw();
    } catch (error) {
      showNotice(error.message);
    }
  };
  return h("p", { class: "quiet position" }, text, state.source && button("Show all", showAll, { class: "link" }));
}

/** Copy the whole part, even if only its start is shown. */
async function copy(copyButton, state, part, format) {
  try {
    let data = state.record[part];
    if (!isWhole(bytesIn(data, format))) data = (await loadWhole(state))[part];
    const text = format === "hex" ? toHex(toBytes(data)) : h("pre", null, renderPart(data, format)).textContent;
    await navigator.clipboard.writeText(text);
    copyButton.textContent = "Copied";
  } catch (error) {
    showNotice(`Nothing was copied: ${error.message}`);
  }
}

function headersSection(state, redraw) {
  const { headers, header_count: total } = state.record;
  const omitted = total - headers.length;
  const rows = headers.map(([name, value]) => [h("dt", null, name), h("dd", null, headerValue(value))]);
  const note = omitted > 0 ? `${counted(omitted, "more header")}.` : "Showing only the start of large headers.";
  return section(
    "Headers",
    h("dl", { class: "headers", tabindex: "-1" }, rows),
    !hasWholeHeaders(state.record) && truncationNote(note, state, redraw),
  );
}

function headerValue(data) {
  if (data === null) return quiet("null");
  if (data.size === 0) return quiet("empty");
  const shown = data.text ?? h("span", { class: "hex" }, toHex(toBytes(data)));
  return [shown, !isWhole(data) && quiet(`… (${sizes(data)})`)];
}
