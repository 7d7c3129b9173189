// A minimal DOM builder and differ. User data becomes text nodes and attributes, never HTML.

const SVG_TAGS = ["svg", "path"];

/** Create an element. Attributes named on* are event handlers. null, undefined and false are skipped. */
export function h(tag, attributes, ...children) {
  const element = SVG_TAGS.includes(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag)
    : document.createElement(tag);
  element.handlers = {};
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (value === null || value === undefined || value === false) continue;
    if (name.startsWith("on")) element[name] = element.handlers[name] = value;
    else element.setAttribute(name, value === true ? "" : value);
  }
  const kept = children
    .flat(Infinity)
    .filter((child) => child !== null && child !== undefined && child !== false);
  // One call with all children would exceed the browser's limit for arguments.
  for (const child of kept) element.append(child instanceof Node ? child : String(child));
  return element;
}

/** Update `parent` to have these children. Unchanged nodes keep their focus, selection and scrolling. */
export function render(parent, ...children) {
  const fresh = h("div", null, ...children);
  patchChildren(parent, fresh);
}

/** Match children by their data-key if they have one, and otherwise by position. */
function patchChildren(parent, fresh) {
  const children = [...fresh.childNodes];
  const keys = new Set(children.map(keyOf));
  const byKey = new Map();
  for (const node of [...parent.childNodes]) {
    const key = keyOf(node);
    if (key === undefined) continue;
    if (keys.has(key)) byKey.set(key, node);
    else node.remove();
  }
  let at = parent.firstChild;
  for (const node of children) {
    const key = keyOf(node);
    const existing = key === undefined ? at : byKey.get(key);
    if (!existing || keyOf(existing) !== key) {
      parent.insertBefore(node, at);
      continue;
    }
    if (existing !== at) parent.insertBefore(existing, at);
    at = existing.nextSibling;
    if (existing.nodeName !== node.nodeName) existing.replaceWith(node);
    else if (node.nodeType !== Node.TEXT_NODE) patchElement(existing, node);
    else if (existing.data !== node.data) existing.data = node.data;
  }
  while (at) {
    const next = at.nextSibling;
    at.remove();
    at = next;
  }
}

const keyOf = (node) => node.dataset?.key;

function patchElement(existing, node) {
  for (const { name } of [...existing.attributes])
    if (!node.hasAttribute(name)) existing.removeAttribute(name);
  for (const { name, value } of node.attributes)
    if (existing.getAttribute(name) !== value) existing.setAttribute(name, value);
  for (const name of Object.keys(existing.handlers ?? {})) existing[name] = null;
  Object.assign(existing, node.handlers);
  existing.handlers = node.handlers;
  const { value, checked } = node;
  patchChildren(existing, node);
  if (existing.matches("input, select") && existing !== document.activeElement) {
    if (existing.type === "checkbox") existing.checked = checked;
    else existing.value = value;
  }
}
