// The subjects of the schema registry, and one subject with its versions and their differences.

import { apiGet } from "./api.js";
import { empty, nameCell, nameHeading, pagination, property, propertyList, searchField, table } from "./components.js";
import { h } from "./dom.js";
import { count } from "./format.js";
import { routeUrl, setQuery } from "./router.js";

const SUBJECTS_PER_PAGE = 100;
const LINE_TAGS = { "+": "ins", "-": "del", " ": "span" };

export const subjects = {
  title: () => "Schemas",
  refreshMs: 5000,
  load: ({ values }, signal) => apiGet("subjects", values, signal),
  draw: ({ all, fitting, from, rows }) => [
    h("div", { class: "bar" }, h("h1", null, "Schemas ", h("small", null, count(all))), searchField("Search subjects")),
    rows.length
      ? table(
          [["Subject"]],
          rows.map((name) => h("tr", { "data-key": name }, nameCell(name, routeUrl(["schemas", name])))),
        )
      : empty(all ? "No subject matches the search." : "The registry has no subjects yet."),
    pagination(from, rows.length, fitting, SUBJECTS_PER_PAGE),
  ],
};

export const subject = {
  title: ({ path }) => path[1],
  load: ({ path, values }, signal) => apiGet("subject", { ...values, name: path[1] }, signal),
  draw: (data) => [
    h(
      "div",
      { class: "bar" },
      nameHeading(data.name),
      h("span", { class: "spacer" }),
      versionSelector("Version", "version", data.versions, data.version),
      data.versions.length > 1 && versionSelector("Compare with", "against", ["", ...data.versions], data.against ?? ""),
    ),
    propertyList(
      property("Type", data.type),
      property("Schema ID", data.id),
      property("Compatibility", data.compatibility ?? "unknown"),
      data.references.length > 0 && property("References", data.references.map(reference)),
    ),
    data.diff?.every(([mark]) => mark === " ") && h("p", { class: "quiet" }, "The two versions have the same text."),
    h(
      "pre",
      { class: "schema", tabindex: "0" },
      data.diff ? data.diff.map(([mark, line]) => h(LINE_TAGS[mark], null, `${mark} ${line}\n`)) : data.text,
    ),
    data.is_truncated && h("p", { class: "quiet" }, "Showing only the start of this schema."),
  ],
};

const versionSelector = (label, name, versions, selected) =>
  h(
    "label",
    { class: "check" },
    label,
    h(
      "select",
      { "aria-label": label, onchange: (event) => setQuery({ [name]: event.target.value }) },
      versions.map((each) => h("option", { value: each, selected: each === selected }, each || "nothing")),
    ),
  );

const reference = ({ subject: name, version }, index) => [
  index > 0 && ", ",
  h("a", { href: routeUrl(["schemas", name], { version }) }, `${name} v${version}`),
];
