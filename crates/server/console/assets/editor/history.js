// The texts that a role has run from this browser, newest first. They are kept in the browser's local storage.

import { h } from "../dom.js";
import { time } from "../format.js";
import { empty, muted, sqlExcerpt } from "../widgets.js";

/** @typedef {{text: string, database: string, at: number}} Entry */

const ENTRIES_MAX = 100;
const TEXT_LENGTH_MAX = 20_000;

/**
 * A text that matches one of these may contain a secret, and is never kept. The last also finds a password whose
 * keyword is misspelled.
 */
const SECRETS = [
  /passw|pwd|passphrase|secret|token|credential|authorization|(access|api|private|ssl)_?key|sasl/i,
  /crypt\w*\s*\(|hmac\s*\(|:\/\//i,
  /\b(changefeed|subscription|backups?|restore)\b[^;]*['$]/i,
  /\b(create|alter)\s+(role|user|group)\b[^;]*['$]/i,
];

export class History {
  #key;

  /** @param {string} user */
  constructor(user) {
    this.#key = `cairn.history.${user}`;
  }

  /** The storage is read each time, because other tabs add to it. @returns {Entry[]} */
  get entries() {
    return JSON.parse(localStorage.getItem(this.#key) ?? "[]");
  }

  /** @param {string} text @param {string} database */
  add(text, database) {
    if (text.length > TEXT_LENGTH_MAX || SECRETS.some((pattern) => pattern.test(text))) return;
    const others = this.entries.filter((entry) => entry.text !== text || entry.database !== database);
    const entries = [{ text, database, at: Date.now() }, ...others].slice(0, ENTRIES_MAX);
    try {
      localStorage.setItem(this.#key, JSON.stringify(entries));
    } catch {
      // A full storage must not keep the statement from running.
    }
  }

  clear() {
    localStorage.removeItem(this.#key);
  }
}

/** @param {Entry[]} entries @param {(entry: Entry) => void} recall */
export function historyList(entries, recall) {
  if (entries.length === 0) return empty("No statements.");
  const item = (/** @type {Entry} */ entry) => {
    const attributes = { title: entry.text.slice(0, 1000), onclick: () => recall(entry) };
    const detail = h("span.detail", {}, muted(`${time(entry.at)} · ${entry.database}`));
    return h("li", {}, h("button", attributes, sqlExcerpt(entry.text), detail));
  };
  return h("ul.history", {}, entries.map(item));
}
