// The client for the console's JSON API.

const REQUEST_TIMEOUT_MS = 60000;

/**
 * `kind` is "unreachable", "login", "locked", "missing", "refused", "wrong" or "bug" from the server,
 * or "gone" if the console itself does not respond.
 */
export class ApiError extends Error {
  constructor(message, kind) {
    super(message);
    this.kind = kind;
  }
}

/** Move the access token from the address bar, where others could read it, into the storage that all tabs share. */
export function storeToken() {
  const match = /^#token=(\w+)$/.exec(location.hash);
  if (!match) return;
  localStorage.setItem("token", match[1]);
  history.replaceState(null, "", "#/topics");
}

export function apiGet(name, values = {}, signal = undefined) {
  const present = Object.entries(values).filter(
    ([, value]) => value !== undefined && value !== null && value !== "",
  );
  return request(`api/${name}?${new URLSearchParams(present)}`, { signal });
}

export function apiPost(name, values) {
  const headers = { "Content-Type": "application/json" };
  return request(`api/${name}`, { method: "POST", headers, body: JSON.stringify(values) });
}

async function request(url, options) {
  const headers = { ...options.headers };
  const token = localStorage.getItem("token");
  if (token) headers.Authorization = `Bearer ${token}`;
  const timeout = AbortSignal.timeout(REQUEST_TIMEOUT_MS);
  const signal = options.signal ? anySignal(options.signal, timeout) : timeout;
  let body;
  try {
    const response = await fetch(url, { ...options, headers, signal });
    body = await response.json();
    if (response.ok) return body;
  } catch (error) {
    if (options.signal?.aborted) throw error;
    throw new ApiError(
      "`pykbroker console` has stopped or is unreachable. Restart it, and this page will reconnect.",
      "gone",
    );
  }
  throw new ApiError(body.error, body.kind);
}

function anySignal(first, second) {
  const both = new AbortController();
  for (const each of [first, second]) {
    if (each.aborted) both.abort(each.reason);
    each.addEventListener("abort", () => both.abort(each.reason), { once: true });
  }
  return both.signal;
}
