// The client for the console's JSON API.
//
// The access token is in sessionStorage, so it is gone when the last tab closes. In localStorage, any program that later
// serves this port could read it, while the console still runs at the other end of an SSH tunnel. A tab whose token is
// missing or rejected requests one from the other tabs.

const REQUEST_TIMEOUT_MS = 60000;
const TOKEN_REQUEST = { token: null };

const otherTabs = new BroadcastChannel("token");
const rejectedTokens = new Set(); // It has null after a request without a token.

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

/** Move the access token from the address bar, where others could read it, into this tab's storage. */
export function storeToken() {
  const match = /^#token=(\w+)$/.exec(location.hash);
  if (!match) return;
  sessionStorage.setItem("token", match[1]);
  history.replaceState(null, "", "#/topics");
}

/** Exchange the access token with the other tabs. `onReceived` is called when this tab has got a new one. */
export function shareToken(onReceived) {
  otherTabs.onmessage = ({ data: { token } }) => {
    const ownToken = sessionStorage.getItem("token");
    if (token === null) {
      if (ownToken !== null) otherTabs.postMessage({ token: ownToken });
    } else if (rejectedTokens.has(ownToken) && !rejectedTokens.has(token)) {
      sessionStorage.setItem("token", token);
      onReceived();
    }
  };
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
  const token = sessionStorage.getItem("token");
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
  if (body.kind === "locked") {
    rejectedTokens.add(token);
    otherTabs.postMessage(TOKEN_REQUEST);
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
