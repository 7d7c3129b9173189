// Rendering of a record's bytes as JSON, text or hex. JSON is formatted token by token, so numbers keep all their digits.

import { h } from "./dom.js";

const MAX_HIGHLIGHT_LENGTH = 100000;
const MAX_INDENT = 50; // Without a limit, the output would grow with the square of the depth.
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g;

/** Return the best format for these bytes: "json", "text" or "hex". */
export function bestFormat(bytes) {
  if (bytes.text === undefined) return "hex";
  if (!/^\s*[[{]/.test(bytes.text)) return "text";
  try {
    JSON.parse(bytes.text);
    return "json";
  } catch {
    return "text";
  }
}

export function renderBytes(bytes, format) {
  if (format === "hex") return hexDump(toBytes(bytes));
  const text = bytes.text ?? new TextDecoder().decode(toBytes(bytes));
  return format === "json" ? formatJson(text) : text;
}

/** Convert {text} or {hex} into a Uint8Array. */
export function toBytes({ text, hex }) {
  if (text !== undefined) return new TextEncoder().encode(text);
  return Uint8Array.from(hex.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

export const toHex = (data) => Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

/** Return how many bytes the API has sent, which can be fewer than `bytes.size`. */
export const loadedSize = (bytes) => (bytes.text === undefined ? bytes.hex.length / 2 : toBytes(bytes).length);

/** Return whether the API has sent all of these bytes, which may be null. */
export const isWhole = (bytes) => bytes === null || loadedSize(bytes) === bytes.size;

function hexDump(data) {
  const width = matchMedia("(max-width: 700px)").matches ? 8 : 16;
  const lines = [];
  for (let at = 0; at < data.length; at += width) {
    const row = [...data.subarray(at, at + width)];
    const ascii = row.map((each) => (each > 31 && each < 127 ? String.fromCharCode(each) : "·")).join("");
    lines.push(`${at.toString(16).padStart(6, "0")} ${toHex(row).padEnd(3 * width)}${ascii}`);
  }
  return h("span", { class: "dump" }, lines.join("\n"));
}

/** Indent valid JSON, with a CSS class for each type of token. */
function formatJson(text) {
  const out = [];
  const tokens = text.match(TOKEN) ?? [];
  const isHighlighted = text.length <= MAX_HIGHLIGHT_LENGTH;
  let depth = 0;
  const line = () => out.push(`\n${"  ".repeat(Math.min(depth, MAX_INDENT))}`);
  tokens.forEach((token, index) => {
    const next = tokens[index + 1];
    if (token === "{" || token === "[") {
      out.push(token);
      if (next === "}" || next === "]") return;
      depth += 1;
      line();
    } else if (token === "}" || token === "]") {
      const before = tokens[index - 1];
      if (before !== "{" && before !== "[") {
        depth -= 1;
        line();
      }
      out.push(token);
    } else if (token === ",") {
      out.push(token);
      line();
    } else if (token === ":") out.push(": ");
    else
      out.push(isHighlighted ? h("span", { class: next === ":" ? "key" : tokenClass(token) }, token) : token);
  });
  return isHighlighted ? out : out.join("");
}

function tokenClass(token) {
  if (token.startsWith('"')) return "string";
  return /^[-\d]/.test(token) ? "numeric" : "literal";
}
