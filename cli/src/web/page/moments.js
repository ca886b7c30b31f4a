// @ts-check
// The moment that each entry of the browser's history showed, so that Back returns to it.
//
// An entry's state has only an id. The moments are in memory, because the slider changes them more often than browsers
// let a page change the state.

/**
 * A past moment on a screen.
 * @typedef {object} Moment
 * @property {number} at Unix seconds.
 * @property {string} span The series that the strip shows.
 * @property {string} hash The address of the screen.
 */

export class Moments {
  /**
   * By the id of an entry: the moment that it shows. For a screen without a past, the moment that the user came from.
   * @type {Map<number, Moment | null>}
   */
  #entries = new Map();
  #id = 0;
  #hasPast = false;

  /**
   * The moment of the current entry.
   * @returns {Moment | null}
   */
  get current() {
    return this.#entries.get(this.#id) ?? null;
  }

  /** @param {Moment | null} moment */
  set current(moment) {
    this.#entries.set(this.#id, moment);
  }

  /**
   * Call this when the address has changed. An entry that was shown before has its own moment, and a new one inherits it.
   * But a link from a screen without a past, which shows the present, leads to the present.
   * @param {boolean} hasPast Whether the new screen can show a past moment.
   */
  enter(hasPast) {
    const inherited = hasPast && !this.#hasPast ? null : this.current;
    this.#hasPast = hasPast;
    if (this.#entries.has(history.state)) {
      this.#id = history.state;
      return;
    }
    // Entries outlast a reload, so a counter would repeat their ids.
    this.#id = Math.random();
    history.replaceState(this.#id, "");
    this.current = inherited && hasPast ? { ...inherited, hash: location.hash } : inherited;
  }

  /** Opens a new entry for the moment that the user came from. The caller then handles the change of the address. */
  revisit() {
    const moment = this.current;
    if (!moment) return;
    const id = Math.random();
    this.#entries.set(id, moment);
    history.pushState(id, "", moment.hash || "#/");
  }
}
