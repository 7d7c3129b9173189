// The ACLs and the SCRAM users.

import { apiGet } from "./api.js";
import { cell, empty, nameCell, pagination, searchField, table } from "./components.js";
import { h } from "./dom.js";
import { count } from "./format.js";
import { routeUrl } from "./router.js";

const ROWS_PER_PAGE = 200;

function head({ path: [, activeTab], values: { user } }) {
  const tab = (title, part) =>
    h("a", { href: routeUrl(["access", part].filter(Boolean)), "aria-current": activeTab === part && "page" }, title);
  return [
    h("div", { class: "bar" }, h("h1", null, "Access"), searchField(activeTab ? "Search users" : "Search ACLs")),
    h("nav", { class: "tabs", "aria-label": "Access" }, tab("ACLs"), tab("Users", "users")),
    user &&
      h(
        "p",
        { class: "quiet" },
        `The ACLs of User:${user}, and those of User:*. `,
        "If this is a super user, no ACL applies to it, and it has all permissions. ",
        "Brokers do not reveal super.users, so check their configuration.",
      ),
  ];
}

const listView = (name, title, columns, drawRow, drawNone) => ({
  title: () => title,
  head,
  refreshMs: 5000,
  load: ({ values }, signal) => apiGet(name, values, signal),
  draw(data, { values }) {
    const { all, fitting, from, rows } = data;
    if (all === 0) return drawNone(data, values);
    return [
      rows.length ? table(columns, rows.map(drawRow)) : empty("Nothing matches the search."),
      pagination(from, rows.length, fitting, ROWS_PER_PAGE),
    ];
  },
});

const aclRow = (row) =>
  h(
    "tr",
    null,
    nameCell(row.principal, null, row.host !== "*" && h("small", { class: "narrow" }, `from ${row.host}`)),
    cell("fit", h("span", { class: row.rule === "deny" ? "bad" : "good" }, row.rule), ` ${row.operation}`),
    nameCell(row.name, null, h("small", null, row.match === "prefix" ? `${row.resource} prefix` : row.resource)),
    cell("wide fit", row.host === "*" ? "any" : row.host),
  );

const userRow = ({ name, mechanisms }) =>
  h(
    "tr",
    { "data-key": name },
    nameCell(name, routeUrl(["access"], { user: name })),
    cell(
      "fit",
      Object.entries(mechanisms).map(([mechanism, iterations]) =>
        h("div", null, mechanism, h("small", null, ` ${count(iterations)} iterations`)),
      ),
    ),
  );

function noAcls({ has_authorizer: hasAuthorizer }, { user }) {
  if (!hasAuthorizer)
    return empty(
      "ACLs are not enabled.",
      "Every client that can connect has all permissions. To enable ACLs, set ",
      h("code", null, "authorizer.class.name"),
      " on the brokers.",
    );
  return empty(
    user ? "No ACL applies to this user." : "There are no ACLs.",
    "The broker’s settings decide who has access then.",
  );
}

const noUsers = () =>
  empty("There are no SCRAM users.", "Users of PLAIN, OAUTHBEARER and client certificates are not stored in the cluster.");

const ACL_COLUMNS = [["Principal"], ["Permission"], ["Resource"], ["Host", "wide"]];

export const acls = listView("acls", "ACLs", ACL_COLUMNS, aclRow, noAcls);

export const users = listView("users", "Users", [["User"], ["Mechanisms"]], userRow, noUsers);
