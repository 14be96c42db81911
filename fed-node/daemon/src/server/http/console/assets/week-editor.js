// The control for opening hours, whose values are periods such as mon-fri/09:00-17:00.

import { button, h } from "./dom.js";

/** @import {Attributes} from "./dom.js" */
/** @import {Control} from "./types.js" */

const NAMES = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
const DAYS = NAMES.map((name) => name.slice(0, 3).toLowerCase());

/**
 * The times of each day, such as `09:00-17:00`.
 * @param {string[]} periods
 */
export function parseWeek(periods) {
  const week = DAYS.map(() => /** @type {string[]} */ ([]));
  for (const period of periods) {
    const [days, times] = period.toLowerCase().split("/");
    const [first, last = first] = days.split("-").map((day) => DAYS.indexOf(day));
    const padded = times.replace(/\b\d:/g, "0$&");
    for (let step = 0; step <= (last + 7 - first) % 7; step++) week[(first + step) % 7].push(padded);
  }
  return week;
}

/**
 * Joins neighbouring days that have the same times.
 * @param {string[][]} week
 */
export function formatWeek(week) {
  return week.flatMap((day, first) =>
    [...new Set(day)]
      .filter((times) => !week[first - 1]?.includes(times))
      .map((times) => {
        let last = first;
        while (week[last + 1]?.includes(times)) last++;
        return `${DAYS[first]}${last > first ? `-${DAYS[last]}` : ""}/${times}`;
      }),
  );
}

/**
 * @param {string} name
 * @param {string[]} initial
 * @param {() => string[]} proposal The times with which the day starts when it is opened.
 */
function dayEditor(name, initial, proposal) {
  const [open, periods] = [
    h("input", { type: "checkbox", checked: initial.length > 0 }),
    h("div", { class: "periods" }),
  ];

  /** @param {string} times */
  function add(times) {
    const suffix = periods.children.length ? ` ${periods.children.length + 1}` : "";
    const [from, until] = times.split("-").map((value, index) =>
      h("input", {
        type: "time",
        // A time input ends at 23:59.
        value: value.replace("24:00", "00:00"),
        "aria-label": `${name} ${index ? "until" : "from"}${suffix}`,
      }),
    );
    periods.append(h("div", { class: "joined" }, from, "–", until));
    return from;
  }

  function read() {
    return Array.from(open.checked ? periods.children : []).flatMap((period) => {
      const [from, until] = Array.from(period.querySelectorAll("input"), ({ value }) => value);
      if (!from && !until && periods.children.length > 1) return [];
      if (!from || !until) throw new Error(`${name} needs a time for opening and one for closing`);
      return [`${from}-${until.replace("00:00", "24:00")}`];
    });
  }

  const more = button("+", () => add("-").focus(), { "aria-label": `Add a period on ${name}`, title: "Add a period" });
  function toggle() {
    if (open.checked && !periods.children.length) proposal().forEach(add);
    periods.hidden = more.hidden = !open.checked;
  }
  initial.forEach(add);
  toggle();
  open.addEventListener("change", toggle);
  return { element: h("div", { class: "day" }, h("label", {}, open, name), periods, more), read };
}

/** @type {(value: unknown, attributes: Attributes) => Control} */
export function weekEditor(value, attributes) {
  const stored = Array.isArray(value) ? value : [];
  const week = parseWeek(stored);
  /** @param {number} index */
  function proposal(index) {
    try {
      const earlier = days.slice(0, index).map(({ read }) => read());
      return earlier.filter((times) => times.length).at(-1) ?? ["09:00-17:00"];
    } catch {
      return ["-"];
    }
  }
  /** @type {{element: HTMLElement, read: () => string[]}[]} */
  const days = NAMES.map((name, index) => dayEditor(name, week[index], () => proposal(index)));
  function read() {
    const edited = formatWeek(days.map(({ read }) => read()));
    // Keeps the administrator's spelling, so that a configuration file still agrees.
    return String(edited) === String(formatWeek(week)) ? stored : edited;
  }
  return {
    element: h("div", { ...attributes, class: "week", role: "group" }, ...days.map((day) => day.element)),
    read,
  };
}
