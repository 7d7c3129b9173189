// The route is stored in the URL fragment, so that bookmarks, shared links and the Back button work.

/** Parse #/topics/orders?partition=0 into {path: ["topics", "orders"], values: {partition: "0"}}. */
export function currentRoute() {
  const [path, query] = location.hash.replace(/^#\/?/, "").split(/\?(.*)/s);
  try {
    const parts = path.split("/").filter(Boolean).map(decodeURIComponent);
    return {
      path: parts.length ? parts : ["topics"],
      values: Object.fromEntries(new URLSearchParams(query)),
    };
  } catch {
    return { path: ["topics"], values: {} };
  }
}

export function routeUrl(path, values = {}) {
  const present = Object.entries(values).filter(
    ([, value]) => value !== undefined && value !== null && value !== "",
  );
  const query = present.length ? `?${new URLSearchParams(present)}` : "";
  return `#/${path.map(encodeURIComponent).join("/")}${query}`;
}

/** Change the query of the current route without adding a history entry. */
export function setQuery(values) {
  const { path, values: before } = currentRoute();
  location.replace(routeUrl(path, { ...before, ...values }));
}
