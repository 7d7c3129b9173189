// The `pykbroker copy` command that resends the records which a field filter selects.

import { h } from "./dom.js";

/** Quote a word for a POSIX shell. */
const quote = (word) => (/^[\w.:,=/-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** Offer the command, unless the list has a filter that the command lacks, so that it would copy other records. */
export function copyCommand(query, cluster) {
  const [field, equals] = [query.field?.trim(), query.equals?.trim()];
  if (!field || field.includes("=") || query.search?.trim() || query.offset || query.time_ms || query.keys) return null;
  const words = ["pykbroker", "copy", query.topic, "--to-origin", "--where", equals ? `${field}=${equals}` : field];
  if (query.partition) words.push("--partition", query.partition);
  words.push("--bootstrap-server", cluster.address);
  return h(
    "div",
    { class: "copy-command" },
    h("p", { class: "quiet" }, "This command counts the committed matches, and resends them if you add --execute:"),
    h("pre", null, words.map(quote).join(" ")),
    h(
      "p",
      { class: "quiet" },
      "For records that are not dead letters, replace --to-origin with --to TOPIC." +
        " Add the console’s --command-config and --schema-registry, if it has them.",
    ),
  );
}
