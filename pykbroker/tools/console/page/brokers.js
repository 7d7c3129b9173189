// The Brokers view, with the quorum and the topics with offline or under-replicated partitions, and a broker's settings.

import { apiGet } from "./api.js";
import { cell, empty, formatMessage, nameCell, searchField, table } from "./components.js";
import { h } from "./dom.js";
import { bytes, count, counted } from "./format.js";
import { routeUrl } from "./router.js";
import { settingRow } from "./topics.js";

const SILENT_MS = 5000; // A voter of pykbroker or Kafka contacts its leader twice a second.

export const brokers = {
  title: () => "Brokers",
  refreshMs: 5000,
  load: (_route, signal) => apiGet("brokers", {}, signal),
  draw: (data) => [
    h(
      "div",
      { class: "bar" },
      h("h1", null, "Brokers ", h("small", null, count(data.brokers.filter((row) => row.address).length))),
    ),
    table(COLUMNS, data.brokers.map(brokerRow)),
    data.has_authorizer && h("p", { class: "quiet" }, "The counts cover only the topics that the console’s user may describe."),
    data.quorum && [h("h2", null, "Metadata quorum"), quorumState(data.quorum)],
    h("h2", null, "Replication"),
    data.troubled_count === 0
      ? allInSync(data)
      : table(
          [["Topic"], ["Offline", "number"], ["Under-replicated", "number"], ["Unconfirmed", "number"]],
          data.troubled.map(unhealthyRow),
        ),
    data.troubled_count > data.troubled.length &&
      h(
        "p",
        { class: "quiet" },
        `Showing the first ${count(data.troubled.length)} of ${counted(data.troubled_count, "topic")}.`,
      ),
  ],
};

export const brokerSettings = {
  title: ({ path }) => `Broker ${path[1]}: settings`,
  head: ({ path }) => h("div", { class: "bar" }, h("h1", null, `Broker ${path[1]}`), searchField("Search settings")),
  load: ({ path }, signal) => apiGet("broker-settings", { id: path[1] }, signal),
  draw(all, { values }) {
    const rows = all.filter((row) => row.name.includes((values.search ?? "").toLowerCase()));
    return rows.length
      ? table(
          [["Setting"], ["Value"], ["Source", "wide"]],
          rows.map((row) => settingRow(null, { ...row, own: row.source !== "default" }, false)),
        )
      : empty("No setting matches the search.");
  },
};

const quorumState = ({ error, leader, epoch, voters }) =>
  error
    ? h("p", { class: "bad" }, formatMessage(error))
    : table(
        [["Voter", "number"], ["State"], ["Lag", "number"]],
        voters.map((row) =>
          h(
            "tr",
            null,
            cell("number", row.id < 0 ? "unknown" : row.id),
            cell("name", row.id === leader ? `leader in epoch ${epoch}` : followerState(row.silent_ms)),
            cell("number", row.lag === null ? "unknown" : count(row.lag)),
          ),
        ),
        { "aria-label": "Voters" },
      );

function followerState(silentMs) {
  if (silentMs !== null && silentMs < SILENT_MS) return "follower";
  const text = silentMs === null ? "has not contacted the leader" : `silent for ${count(Math.round(silentMs / 1000))} s`;
  return h("span", { class: "bad" }, text);
}

function allInSync({ controller, has_authorizer: hasAuthorizer, topic_count: topicCount }) {
  if (controller < 0)
    return h("p", { class: "bad" }, "Unknown: without a controller, the cluster does not update its ISRs.");
  if (!hasAuthorizer) return h("p", { class: "good" }, "All replicas of all partitions are in sync.");
  if (topicCount === 0) return h("p", { class: "warn" }, "Unknown: no topic is visible to the console’s user.");
  const topics = counted(topicCount, "topic");
  return h("p", { class: "good" }, `All replicas are in sync in the ${topics} that the console’s user may describe.`);
}

const COLUMNS = [
  ["ID", "number"],
  ["Address"],
  ["Rack", "wide"],
  ["Leaders", "number"],
  ["Replicas", "number wide"],
  ["Out of sync", "number"],
  ["Disk", "wide"],
];

const brokerRow = (row) =>
  h(
    "tr",
    null,
    cell("number", row.id),
    cell(
      "name",
      row.address
        ? h("a", { href: routeUrl(["brokers", row.id]) }, row.address)
        : h("span", { class: "bad" }, "offline"),
      row.is_unresponsive && h("span", { class: "bad" }, " does not respond"),
      row.role && h("small", null, ` ${row.role}`),
      h("div", { class: "narrow" }, disks(row)),
    ),
    cell("wide", row.rack ?? "–"),
    cell("number", count(row.leads)),
    cell("number wide", count(row.replicas)),
    cell("number", row.is_unresponsive && !row.behind ? "unknown" : highlighted(row.behind, "warn")),
    cell("wide", disks(row)),
  );

const disks = (row) =>
  row.disks.map(({ path, free, total }) =>
    h("div", null, path, free !== null && h("small", null, ` ${bytes(free)} of ${bytes(total)} free`)),
  );

const unhealthyRow = (row) =>
  h(
    "tr",
    { "data-key": row.topic },
    nameCell(row.topic, routeUrl(["topics", row.topic, "partitions"])),
    cell("number", highlighted(row.leaderless, "bad")),
    cell("number", highlighted(row.behind, "warn")),
    cell("number", highlighted(row.unconfirmed, "warn")),
  );

const highlighted = (number, kind) => (number ? h("span", { class: kind }, count(number)) : "0");
