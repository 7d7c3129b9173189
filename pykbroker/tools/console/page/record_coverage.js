// What a search or a download has covered, summed over its pages, and the warnings about what it has left out.

import { h } from "./dom.js";
import { counted } from "./format.js";

/** Return whether these values select records by their content. */
export const isSearch = (values) => Boolean(values.search?.trim() || values.field?.trim());

/** Return the `next` response of the API with the counts of the `previous` ones added. */
export function addCoverage(previous, next) {
  return {
    ...next,
    searched: previous.searched + next.searched,
    undecoded: previous.undecoded + next.undecoded,
    undecoded_example: previous.undecoded_example ?? next.undecoded_example,
    unstable_partitions: Math.max(previous.unstable_partitions, next.unstable_partitions),
    offline_partitions: Math.max(previous.offline_partitions, next.offline_partitions),
  };
}

export const warning = (...text) => h("p", { class: "warn coverage" }, text);

export const offlineWarning = ({ offline_partitions: offline }) =>
  offline > 0 && warning(`${counted(offline, "partition")} not read, for lack of a leader that responds.`);

export const waitingWarning = ({ waiting_partitions: waiting }) =>
  waiting > 0 && warning(`${counted(waiting, "more partition")} not read yet. Their records follow at the end of the list.`);

export const deferredWarning = ({ deferred_offsets: deferred }) =>
  deferred > 0 &&
  warning(`${counted(deferred, "later offset")} not read yet. If any has an earlier timestamp, it follows at the end of the list.`);

export function decodingWarning({ undecoded, undecoded_example: example }, consequence) {
  return (
    undecoded > 0 &&
    warning(
      `${counted(undecoded, "record")} could not be decoded${consequence}. `,
      h("small", null, `First at ${example}`),
    )
  );
}
