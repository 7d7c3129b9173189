// The list of topics, and the Partitions and Settings tabs of a topic.

import { apiGet } from "./api.js";
import { changeSetting, createTopic, deleteTopic } from "./changes.js";
import {
  cell,
  empty,
  healthBadge,
  isUnhealthy,
  nameCell,
  nameHeading,
  nothingVisible,
  pagination,
  property,
  propertyList,
  replicas,
  searchField,
  table,
} from "./components.js";
import { h } from "./dom.js";
import { bytes, count, counted, humanize } from "./format.js";
import { produce } from "./produce.js";
import { routeUrl, setQuery } from "./router.js";

const TOPICS_PER_PAGE = 100;
const PARTITIONS_PER_PAGE = 200;
const OFFSETS_HELP = "The number of records, plus transaction markers and the records that compaction has removed";

export const topics = {
  title: () => "Topics",
  refreshMs: 5000,
  load: ({ values }, signal) => apiGet("topics", values, signal),
  draw({ all, may_be_hidden: mayBeHidden, fitting, from, rows }, { values }, cluster) {
    const internal = h("input", {
      type: "checkbox",
      checked: values.internal === "1",
      onchange: (event) => setQuery({ internal: event.target.checked ? "1" : "", from: "" }),
    });
    return [
      h(
        "div",
        { class: "bar" },
        h("h1", null, "Topics ", h("small", null, count(all))),
        searchField("Search topics"),
        h("label", { class: "check" }, internal, "Show internal topics"),
        cluster.may_write && h("button", { class: "strong", onclick: createTopic }, "New topic"),
      ),
      rows.length ? table(TOPIC_COLUMNS, rows.map(topicRow)) : noTopics(all, mayBeHidden, cluster),
      pagination(from, rows.length, fitting, TOPICS_PER_PAGE),
    ];
  },
};

const TOPIC_COLUMNS = [
  ["Name"],
  ["Partitions", "number"],
  ["Replicas", "number wide"],
  ["Offsets", "number", OFFSETS_HELP],
  ["Size", "number wide"],
  ["Replication", "wide fit"],
];

const topicRow = (row) =>
  h(
    "tr",
    { "data-key": row.name },
    nameCell(
      row.name,
      routeUrl(["topics", row.name]),
      row.internal && h("small", null, "internal"),
      isUnhealthy(row) && h("div", { class: "narrow" }, healthBadge(row)),
    ),
    cell("number", count(row.partitions)),
    cell("number wide", count(row.replicas)),
    cell("number", count(row.offsets)),
    cell("number wide", bytes(row.bytes)),
    cell("wide fit", healthBadge(row)),
  );

const changeButton = (topic, row) =>
  h(
    "button",
    { class: "link", "aria-label": `Change ${row.name}`, onclick: () => changeSetting(topic, row) },
    wrappable(row.name),
  );

/** Let a setting's name wrap after its dots. */
const wrappable = (name) => name.split(/(?<=\.)/).map((part, index) => [index > 0 && h("wbr"), part]);

function noTopics(all, mayBeHidden, cluster) {
  if (mayBeHidden) return nothingVisible("topic");
  if (all) return empty("No topic matches the search.");
  if (cluster.may_write) return empty("There are no topics yet.", "Create one with “New topic”.");
  return empty(
    "There are no topics yet.",
    "Create one with ",
    h("code", null, "pykbroker topic create orders"),
    ".",
  );
}

/** The heading and the tabs of a topic. */
export function topicHead({ path: [, name, activeTab] }, cluster) {
  const tab = (title, part) =>
    h(
      "a",
      {
        href: routeUrl(["topics", name, part].filter(Boolean)),
        "aria-current": activeTab === part && "page",
      },
      title,
    );
  return [
    h(
      "div",
      { class: "bar" },
      nameHeading(name),
      h("span", { class: "spacer" }),
      cluster.may_write &&
        h("button", { onclick: () => produce(name, cluster.has_schemas) }, "Produce record"),
      cluster.may_write && h("button", { class: "danger", onclick: () => deleteTopic(name) }, "Delete"),
    ),
    h(
      "nav",
      { class: "tabs", "aria-label": "Topic" },
      tab("Records"),
      tab("Partitions", "partitions"),
      tab("Groups", "groups"),
      tab("Settings", "settings"),
    ),
  ];
}

export const partitions = {
  title: ({ path }) => `${path[1]}: partitions`,
  head: topicHead,
  refreshMs: 5000,
  load: ({ path, values }, signal) => apiGet("topic", { ...values, name: path[1] }, signal),
  draw: (topic, { path }, cluster) => [
    propertyList(
      property("Partitions", count(topic.partition_count)),
      property("Offsets", count(topic.offsets)),
      property("Size", bytes(topic.bytes)),
      property("Replication", healthBadge(topic)),
      topic.id && property("ID", h("code", null, topic.id)),
    ),
    table(
      PARTITION_COLUMNS,
      topic.partitions.map((row) => partitionRow(path[1], row, cluster)),
    ),
    pagination(topic.from, topic.partitions.length, topic.partition_count, PARTITIONS_PER_PAGE),
  ],
};

const PARTITION_COLUMNS = [
  ["Partition", "number"],
  ["Leader", "number"],
  ["Replicas"],
  ["Start offset", "number wide"],
  ["End offset", "number"],
  ["Offsets", "number wide", OFFSETS_HELP],
  ["Size", "number wide"],
];

const partitionRow = (name, row, cluster) =>
  h(
    "tr",
    null,
    cell("number", h("a", { href: routeUrl(["topics", name], { partition: row.partition }) }, row.partition)),
    cell("number", row.leader ?? h("span", { class: "bad" }, "none")),
    cell(null, replicas(row, cluster)),
    cell("number wide", count(row.first)),
    cell("number", count(row.end)),
    cell("number wide", row.end === null || row.first === null ? "–" : count(row.end - row.first)),
    cell("number wide", bytes(row.bytes)),
  );

export const settings = {
  title: ({ path }) => `${path[1]}: settings`,
  head: topicHead,
  load: ({ path }, signal) => apiGet("settings", { name: path[1] }, signal),
  draw: (rows, { path }, cluster) => [
    h(
      "p",
      { class: "quiet" },
      `${counted(rows.filter((row) => row.own).length, "setting")} overridden for this topic. The others have the broker’s values.`,
      !cluster.may_write && [" To change them, run ", h("code", null, "pykbroker console --write"), "."],
    ),
    table(
      [["Setting"], ["Value"], ["Source", "wide"]],
      rows.map((row) => settingRow(path[1], row, cluster.may_write)),
    ),
  ],
};

export const settingRow = (topic, row, mayWrite) =>
  h(
    "tr",
    { class: row.own ? "override" : null, "data-key": row.name },
    cell("setting", mayWrite ? changeButton(topic, row) : wrappable(row.name)),
    cell(
      "value",
      row.sensitive || row.value === ""
        ? h("span", { class: "quiet" }, row.sensitive ? "hidden" : "empty")
        : (row.value ?? "–"),
      " ",
      h("small", null, humanize(row.name, row.value)),
    ),
    cell("quiet wide fit", row.source),
  );
