// Times that the user types. They are in the browser's time zone, as all times on the page are.

import { day } from "./format.js";

const LOCAL_TIME = /^(?:(\d{4}-\d\d-\d\d)(?:[T ]|$))?(\d\d:\d\d(?::\d\d(?:\.\d+)?)?)?$/;

/** Add the browser's UTC offset to a date, a time of today, or both. Return any other text unchanged. */
export function withTimeZone(text) {
  const match = LOCAL_TIME.exec(text);
  if (!text || !match) return text;
  const local = `${match[1] ?? day(new Date())}T${match[2] ?? "00:00"}`;
  const minutes = -new Date(local).getTimezoneOffset(); // It depends on the date.
  if (Number.isNaN(minutes)) return text;
  const hoursAndMinutes = new Date(Math.abs(minutes) * 60000).toISOString().slice(11, 16);
  return `${local}${minutes < 0 ? "-" : "+"}${hoursAndMinutes}`;
}
