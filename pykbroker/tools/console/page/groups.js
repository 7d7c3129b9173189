// The views of consumer groups, their members and their lag.

import { apiGet } from "./api.js";
import { deleteGroup, resetGroup } from "./changes.js";
import {
  cell,
  empty,
  formatMessage,
  nameCell,
  nameHeading,
  nothingVisible,
  pagination,
  property,
  propertyList,
  searchField,
  table,
  textCell,
} from "./components.js";
import { h } from "./dom.js";
import { age, count, counted } from "./format.js";
import { lagChart } from "./lag.js";
import { routeUrl } from "./router.js";
import { topicHead } from "./topics.js";

const GROUPS_PER_PAGE = 50;
const PARTITIONS_PER_PAGE = 200;

export const groups = {
  title: () => "Groups",
  refreshMs: 5000,
  load: ({ values }, signal) => apiGet("groups", values, signal),
  draw: ({ all, fitting, from, rows, is_incomplete: isIncomplete, may_be_hidden: mayBeHidden }) => [
    h(
      "div",
      { class: "bar" },
      h("h1", null, "Groups ", h("small", null, count(all))),
      searchField("Search groups"),
    ),
    isIncomplete && missingGroups(),
    rows.length
      ? table(
          [["Name"], ["State"], ["Members", "number wide"], ["Topics", "wide"], ["Lag", "number"], AGE_COLUMN],
          rows.map(groupRow),
        )
      : !isIncomplete && noGroups(all, mayBeHidden),
    pagination(from, rows.length, fitting, GROUPS_PER_PAGE),
  ],
};

const AGE_COLUMN = ["Oldest unread", "number"];

const missingGroups = () =>
  h("p", { class: "warn" }, "Groups may be missing from this list, because a coordinator is unavailable.");

function noGroups(all, mayBeHidden) {
  if (all) return empty("No group matches the search.");
  if (mayBeHidden) return nothingVisible("group");
  return empty("There are no groups yet.", "A consumer with a group.id creates one.");
}

const groupRow = (row) =>
  h(
    "tr",
    { "data-key": row.name },
    groupName(row),
    cell("fit", state(row.state)),
    cell("number wide", count(row.members)),
    textCell("wide", (row.topics ?? []).join(", ")),
    cell("number", totalLag(row)),
    cell("number", totalAge(row)),
  );

const groupName = (row) =>
  nameCell(
    row.name,
    routeUrl(["groups", row.name]),
    row.trouble && h("div", { class: "warn" }, formatMessage(row.trouble)),
    row.after_end > 0 && h("div", { class: "warn" }, `Negative lag in ${counted(row.after_end, "partition")}`),
  );

/** The groups that consume a topic. */
export const topicGroups = {
  title: ({ path }) => `${path[1]}: groups`,
  head: topicHead,
  refreshMs: 5000,
  load: ({ path }, signal) => apiGet("readers", { name: path[1] }, signal),
  draw: ({ rows, omitted, is_incomplete: isIncomplete }) => [
    isIncomplete && missingGroups(),
    rows.length
      ? table(
          [["Name"], ["State"], ["Members", "number wide"], ["Lag in this topic", "number"], AGE_COLUMN],
          rows.map(topicGroupRow),
        )
      : !isIncomplete && empty("No group consumes this topic."),
    omitted > 0 && h("p", { class: "warn" }, `${counted(omitted, "more group")} not checked.`),
  ],
};

const topicGroupRow = (row) =>
  h(
    "tr",
    { "data-key": row.name },
    groupName(row),
    cell("fit", state(row.state)),
    cell("number wide", count(row.members)),
    cell("number", totalLag(row)),
    cell("number", totalAge(row)),
  );

const lag = (number) => (number > 0 ? h("strong", null, count(number)) : count(number));

const unknown = (reason) => h("span", { class: "warn", title: reason }, "unknown");

function totalLag(row) {
  const reason = row.trouble ?? row.unknown_because;
  return reason && !Number.isFinite(row.lag) ? unknown(reason) : lag(row.lag);
}

function totalAge(row) {
  const reason = row.trouble ?? row.unknown_because;
  return reason ? unknown(reason) : age(row.age_seconds);
}

function state(name) {
  const kind = name === "Stable" ? "good" : /Rebalanc|Assign|Reconcil/i.test(name ?? "") ? "warn" : "quiet";
  return h("span", { class: kind }, (name ?? "–").replace(/(?<=[a-z])(?=[A-Z])/g, " ").toLowerCase());
}

export const group = {
  title: ({ path }) => path[1],
  refreshMs: 5000,
  load: ({ path, values }, signal) => apiGet("group", { from: values.from, name: path[1] }, signal),
  draw: (data, { values }, cluster) => [
    h(
      "div",
      { class: "bar" },
      nameHeading(data.name),
      h("span", { class: "spacer" }),
      cluster.may_write && h("button", { onclick: () => resetGroup(data) }, "Reset offsets"),
      cluster.may_write && h("button", { class: "danger", onclick: () => deleteGroup(data) }, "Delete"),
    ),
    propertyList(
      property("State", state(data.state)),
      property("Lag", totalLag(data)),
      property("Oldest unread record", totalAge(data)),
      data.lag !== null && data.lag !== data.kafka_lag && property("Lag in Kafka’s tools", count(data.kafka_lag)),
      property("Members", count(data.member_count)),
      data.assignor && property("Assignor", data.assignor),
      property("Coordinator", `broker ${data.coordinator}`),
    ),
    data.unknown_because && h("p", { class: "warn" }, formatMessage(`unknown because ${data.unknown_because}`)),
    data.after_end > 0 && negativeLag(data.after_end),
    h("h2", null, "Lag over time"),
    lagChart(data.lags, values.minutes),
    h("h2", null, "Partitions"),
    data.partitions.length
      ? table(
          [
            ["Topic"],
            ["Partition", "number"],
            ["Committed", "number wide"],
            ["End offset", "number wide"],
            ["Lag", "number"],
            AGE_COLUMN,
            ["Consumer", "wide"],
          ],
          data.partitions.map(progressRow),
          { "aria-label": "Partitions" },
        )
      : h("p", { class: "quiet" }, "This group has no committed offsets and no assigned partitions."),
    pagination(data.from, data.partitions.length, data.partition_count, PARTITIONS_PER_PAGE),
    h("h2", null, "Members"),
    data.members.length
      ? table(
          [["Client ID"], ["Address"], ["Partitions", "number"], ["Member ID", "wide"]],
          data.members.map(memberRow),
          { "aria-label": "Members" },
        )
      : h("p", { class: "quiet" }, "This group has no active members."),
  ],
};

const negativeLag = (partitions) =>
  h(
    "p",
    { class: "warn" },
    `The lag is negative in ${counted(partitions, "partition")}, where the committed offset is after the end of the log. `,
    "Records were lost, the topic was recreated, or a client committed a wrong offset. ",
    "Until the offsets are reset, consumers can skip new records. The total counts this lag as 0.",
  );

const progressRow = (row) =>
  h(
    "tr",
    { "data-key": `${row.topic} ${row.partition}` },
    nameCell(row.topic, routeUrl(["topics", row.topic], { partition: row.partition })),
    cell("number", row.partition),
    cell("number wide", count(row.committed)),
    cell("number wide", count(row.end)),
    cell("number", row.lag === null ? unknown() : lag(row.lag)),
    cell("number", row.age_seconds === null ? unknown() : age(row.age_seconds)),
    textCell("wide", row.consumer ?? h("span", { class: "quiet" }, "unassigned")),
  );

const memberRow = (row) =>
  h(
    "tr",
    null,
    nameCell(row.client),
    cell("fit", row.host),
    cell("number", count(row.partitions)),
    textCell("wide", row.instance ?? row.id),
  );
