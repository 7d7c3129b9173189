// The dialog that downloads the matching records as JSON Lines. It requests them piece by piece.

import { apiGet } from "./api.js";
import { formatMessage } from "./components.js";
import { h, render } from "./dom.js";
import { bytes, counted } from "./format.js";
import { addCoverage, decodingWarning, isSearch, offlineWarning, warning } from "./record_coverage.js";

export const limits = { fileBytes: 100 * 1024 * 1024 }; // The browser holds the file until it is saved.

/** Download the records of a query. Closing the dialog cancels that. */
export async function downloadRecords(query) {
  const file = { pieces: [], records: 0, size: 0, unreadable: 0, coverage: null };
  const requests = new AbortController();
  const onclose = () => {
    requests.abort();
    dialog.remove();
  };
  const dialog = h("dialog", { "aria-label": "Download records", onclose });
  const show = (status, ...buttons) =>
    render(
      dialog,
      h("h2", null, "Download records"),
      h("div", { role: "status" }, status),
      h("p", { class: "buttons" }, buttons),
    );
  const button = (title, onclick) => h("button", { onclick }, title);
  const close = () => dialog.close();
  const showProgress = () =>
    show(
      [
        h("p", null, `${counted(file.records, "record")} (${bytes(file.size)}) so far.`),
        isSearch(query) && h("p", null, `${counted(file.coverage?.searched ?? 0, "record")} searched.`),
        h("p", { class: "quiet" }, `A download stops at ${bytes(limits.fileBytes)}.`),
      ],
      button("Cancel", close),
      button("Stop and save", () => requests.abort()),
    );
  showProgress();
  document.body.append(dialog);
  dialog.showModal();

  const stopReason = await readPieces(query, file, requests.signal, showProgress);
  if (!dialog.open) return;
  show(saveAndReport(query, file, stopReason), button("Close", close));
  dialog.querySelector("button").focus();
}

/** Add all pieces to `file`. Return the reason for stopping early, or else null. */
async function readPieces(query, file, signal, onProgress) {
  try {
    do {
      const { lines, unreadable, ...next } = await apiGet(
        "record-lines",
        { ...query, cursor: file.coverage?.cursor },
        signal,
      );
      file.coverage = file.coverage ? addCoverage(file.coverage, next) : next;
      file.unreadable += unreadable.length;
      file.firstUnreadable ??= unreadable[0];
      if (!addLines(file, lines, query.order === "oldest"))
        return `it reached the limit of ${bytes(limits.fileBytes)}. Narrow the search, or use \`pykbroker export\``;
      onProgress();
    } while (file.coverage.cursor);
    return null;
  } catch (error) {
    return signal.aborted ? "you stopped it" : error.message;
  }
}

/** Add lines up to the limit, and return whether all fit. The file is oldest first, so that an import keeps the order. */
function addLines(file, lines, isOldestFirst) {
  const kept = [];
  for (const line of lines) {
    if (file.size + line.length > limits.fileBytes) break; // The lines are ASCII.
    file.size += line.length;
    kept.push(line);
  }
  file.records += kept.length;
  if (isOldestFirst) file.pieces.push(new Blob([kept.join("")]));
  else file.pieces.unshift(new Blob([kept.reverse().join("")]));
  return kept.length === lines.length;
}

/** Save the file unless it is empty, and return the elements that say what it has and lacks. */
function saveAndReport(query, file, stopReason) {
  const { coverage, records, unreadable, firstUnreadable: first } = file;
  const warnings = [
    stopReason && warning(formatMessage(`the download stopped early: ${stopReason}`)),
    unreadable > 0 &&
      warning(
        `Reading failed at ${counted(unreadable, "offset")}, so records are missing. `,
        h("small", null, `First at partition ${first.partition}, offset ${first.offset}: ${first.trouble}`),
      ),
    coverage && offlineWarning(coverage),
    coverage?.unstable_partitions > 0 &&
      warning(
        `An open transaction hides the latest records of ${counted(coverage.unstable_partitions, "partition")}. `,
        "Download again when it has ended.",
      ),
  ].filter(Boolean);
  const name = `${query.topic}${warnings.length ? "-partial" : ""}.jsonl`;
  if (records) save(name, file.pieces);
  const which = stopReason ? `the ${query.order === "oldest" ? "oldest" : "newest"} ` : "";
  const summary = records
    ? [`Saved ${which}${counted(records, "record")} (${bytes(file.size)}) as `, h("code", null, name), "."]
    : "No records were found, so no file was saved.";
  const consequence = isSearch(query) ? ", so matches may be missing" : ", and only the stored bytes were saved";
  const note = h("p", { class: "quiet" }, "A download has no records of aborted transactions.");
  return [h("p", null, summary), note, warnings, coverage && decodingWarning(coverage, consequence)];
}

function save(name, pieces) {
  const url = URL.createObjectURL(new Blob(pieces, { type: "application/jsonl" }));
  h("a", { href: url, download: name }).click();
  URL.revokeObjectURL(url);
}
