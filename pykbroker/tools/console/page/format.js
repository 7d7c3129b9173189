// Formatting of numbers, sizes and times.

const numbers = new Intl.NumberFormat("en");
const UNITS = ["B", "KB", "MB", "GB", "TB", "PB"];

export const count = (number) => (number === null || number === undefined ? "–" : numbers.format(number));

export const counted = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;

export function bytes(number) {
  if (number === null || number === undefined) return "–";
  let unit = 0;
  while (number >= 1000 && unit < UNITS.length - 1) {
    number /= 1024;
    unit += 1;
  }
  return `${unit && number < 10 ? number.toFixed(1) : Math.round(number)} ${UNITS[unit]}`;
}

const pad2 = (number) => String(number).padStart(2, "0");

export function day(date) {
  return `${date.getFullYear()}-${pad2(date.getMonth() + 1)}-${pad2(date.getDate())}`;
}

/** Format a timestamp in the browser's time zone. Today's date is omitted unless `withDay` is set. */
export function time(ms, withDay = false) {
  const date = new Date(ms);
  if (ms < 0 || Number.isNaN(date.getTime())) return "–";
  const clock = `${pad2(date.getHours())}:${pad2(date.getMinutes())}:${pad2(date.getSeconds())}`;
  const exact = `${clock}.${String(date.getMilliseconds()).padStart(3, "0")}`;
  return !withDay && day(date) === day(new Date()) ? exact : `${day(date)} ${exact}`;
}

/** Format an age in its two largest units, rounded down: "42 s", "3 min 7 s", "5 h 0 min" or "2 d 3 h". */
export function age(seconds) {
  if (seconds === null || seconds === undefined) return "–";
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  const days = Math.floor(hours / 24);
  if (days) return `${count(days)} d ${hours % 24} h`;
  if (hours) return `${hours} h ${minutes % 60} min`;
  if (minutes) return `${minutes} min ${Math.floor(seconds % 60)} s`;
  return `${Math.floor(seconds)} s`;
}

const DURATIONS = [
  [86400000, "day"],
  [3600000, "hour"],
  [60000, "minute"],
  [1000, "second"],
];
const MIN_HUMANIZED = 10000;
const MAX_HUMANIZED = 2 ** 53; // Larger integers are not exact in JavaScript.

/** Return a readable form of a large *.ms or *.bytes setting, such as "2 hours", or else "". */
export function humanize(name, value) {
  const number = Number(value);
  if (!/^\d+$/.test(value ?? "") || number < MIN_HUMANIZED || number > MAX_HUMANIZED) return "";
  if (name.endsWith(".bytes")) return bytes(number);
  if (!name.endsWith(".ms")) return "";
  const [length, unit] = DURATIONS.find(([length]) => number >= length);
  const exact = number / length;
  return counted(Math.round(exact * 10) / 10, unit);
}
