// Form fields for a record's bytes, which the user enters as text, hex, JSON for a schema, or null.
//
// A draft has one content: the user's last `edit`, or else the `original`. Its `format` only selects how the field shows that
// content, so trying the formats loses nothing. Unedited parts are not sent: the server copies them from the original
// record. So they stay byte-identical, even if a browser field cannot represent them.

import { formatMessage } from "./components.js";
import { h } from "./dom.js";
import { bytes, counted } from "./format.js";
import { isWhole, toBytes, toHex } from "./record_text.js";

const FORMATS = { schema: "JSON with schema", text: "text", hex: "hex", null: "null" };
const NOT_EDITABLE = /[\x00-\x08\x0b-\x1f\x7f]/; // These are invisible, and a textarea turns \r into \n.
export const EMPTY = { size: 0, text: "" }; // The original of a new part.

/** Return a field's initial state for bytes from the API. `newFormat` is the format for a part that is null or EMPTY. */
export function createDraft(original, newFormat = "text") {
  const text = original?.text ?? "";
  const usesCrlf = text.includes("\r\n") && !/[\r\n]/.test(text.replaceAll("\r\n", ""));
  const draft = { original, edit: null, format: newFormat, newFormat, usesCrlf };
  const isText = original?.text !== undefined && (usesCrlf || !text.includes("\r"));
  if (original === null) draft.format = "null";
  else if (decodedJson(original) !== undefined) draft.format = "schema";
  else if (original !== EMPTY) draft.format = isText ? "text" : "hex";
  return draft;
}

/** Return the JSON that a schema has decoded these bytes to, if the API has sent all of it. */
const decodedJson = ({ schema, decoded }) => (schema && decoded && isWhole(decoded) ? decoded.text : undefined);

/** Return what the field shows. Throw an error if the content has no such form. */
function fieldText(draft) {
  const { original, edit, format } = draft;
  if (format === "null" || edit?.input === "") return "";
  if (edit === null) {
    const json = original && decodedJson(original);
    if (format === "schema" && json) return json;
  } else if ((edit.format === "hex") === (format === "hex")) {
    return edit.input;
  } else if (edit.format === "schema") {
    throw new Error("edited JSON has no bytes until its preview; choose “JSON with schema”, or type a replacement");
  }
  const data = toBytes(contentBytes(draft));
  return format === "hex" ? toHex(data) : decodeText(data, draft.usesCrlf);
}

/** Return a draft's content as {text} or {hex}. Throw an error for invalid hex. */
function contentBytes({ original, edit, usesCrlf }) {
  if (edit === null) return original ?? EMPTY;
  if (edit.format !== "hex") return { text: usesCrlf ? edit.input.replaceAll("\n", "\r\n") : edit.input };
  const digits = edit.input.replace(/\s/g, "");
  if (digits.length % 2 || /[^0-9a-f]/i.test(digits))
    throw new Error("hex must be pairs of the digits 0-9 and a-f, such as 00 ff");
  return { hex: digits };
}

function decodeText(data, usesCrlf) {
  const error = new Error("these bytes are not text; choose “hex”, or type a replacement");
  let text;
  try {
    text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data);
  } catch {
    throw error;
  }
  if (usesCrlf) text = text.replaceAll("\r\n", "\n");
  if (NOT_EDITABLE.test(text)) throw error;
  return text;
}

/** Encode a draft for the API. Throw an error if its field does not show its content. */
export function encodeDraft(draft, label) {
  if (draft.format === "null") return null;
  try {
    const shown = fieldText(draft);
    if (draft.format === "schema") return { schema: shown };
    const { text, hex } = contentBytes(draft);
    return { text, hex };
  } catch (error) {
    throw new Error(`${label}: ${error.message}`);
  }
}

/** Return whether a draft's field shows its original. */
export function isUnchanged({ original, edit, format }) {
  if (!isWhole(original)) return true;
  if (original === null || format === "null") return original === null && format === "null";
  return edit === null && (format !== "schema" || decodedJson(original) !== undefined);
}

/**
 * Create a field that edits `draft` in place.
 *
 * hasSchemas: Whether to offer JSON for a schema.
 * head, extra: What replaces the label, and what follows the format selector.
 */
export function bytesField(label, draft, { rows = 1, hasSchemas = false, head = null, extra = null }) {
  if (!isWhole(draft.original)) return readOnlyField(label, bytes(draft.original.size));
  const status = h("small", { role: "status" });
  const oninput = () => {
    if (draft.format === "null") draft.format = select.value = draft.newFormat;
    draft.edit = { format: draft.format, input: area.value };
    area.placeholder = "";
    status.replaceChildren();
  };
  const area = h("textarea", { "aria-label": label, rows, spellcheck: "false", oninput });
  const showContent = () => {
    area.placeholder = draft.format === "null" ? "null" : "";
    status.replaceChildren();
    try {
      area.value = fieldText(draft);
    } catch (error) {
      area.value = "";
      status.replaceChildren(...formatMessage(error.message));
    }
  };
  const onchange = () => {
    draft.format = select.value;
    showContent();
  };
  const select = h(
    "select",
    { "aria-label": `${label}: format`, onchange },
    Object.entries(FORMATS)
      .filter(([format]) => format !== "schema" || hasSchemas)
      .map(([format, title]) => h("option", { value: format, selected: format === draft.format }, title)),
  );
  showContent();
  return h("div", { class: "bytes-field" }, head ?? h("span", { class: "quiet" }, label), select, extra, area, status);
}

const readOnlyField = (label, size) =>
  h(
    "p",
    { class: "bytes-field" },
    h("span", { class: "quiet" }, label),
    h("span", null, `${size}, copied unchanged`),
  );

/** Create the editor for headers, each {name, value: draft}. A non-zero `readOnlyCount` shows only that number. */
export function headersField(drafts, readOnlyCount) {
  if (readOnlyCount) return readOnlyField("Headers", counted(readOnlyCount, "header"));
  const list = h("div", null);
  const draw = () => list.replaceChildren(...drafts.map(row), add);
  const add = h(
    "button",
    {
      type: "button",
      onclick() {
        drafts.push({ name: "", value: createDraft(EMPTY) });
        draw();
        list.querySelector(".bytes-field:last-of-type input").focus();
      },
    },
    "Add header",
  );
  const row = (each, index) => {
    const name = h("input", {
      value: each.name,
      placeholder: "name",
      "aria-label": `Name of header ${index + 1}`,
      spellcheck: "false",
      autocomplete: "off",
      oninput: () => (each.name = name.value),
    });
    const remove = () => {
      drafts.splice(index, 1);
      draw();
      add.focus();
    };
    const button = h(
      "button",
      { type: "button", "aria-label": `Remove header ${index + 1}`, onclick: remove },
      "Remove",
    );
    const rows = each.value.original?.text?.includes("\n") ? 4 : 1;
    return bytesField(`Value of header ${index + 1}`, each.value, { rows, head: name, extra: button });
  };
  draw();
  return h("fieldset", null, h("legend", { class: "quiet" }, "Headers"), list);
}
