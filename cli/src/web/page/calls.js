// @ts-check
// Requests that the page's poll doesn't wait for, such as a search. Each has a name. A request replaces the earlier one
// of its name, so a late reply can never be taken for the answer to a later question.

/** The pause before a request is repeated after an error. */
const RETRY_MS = 2000;

/**
 * A reply of the API. Only an error has a `kind`.
 * @typedef {{ kind?: string, message?: string, [field: string]: unknown }} Reply
 */

/**
 * A reply with the request that asked for it.
 * @typedef {object} Answer
 * @property {string} path
 * @property {Reply} reply
 * @property {number} at The Unix time of its arrival, in milliseconds.
 * @property {unknown} [version] The version of the subject when the request was sent.
 */

/**
 * When an answer is out of date.
 * @typedef {object} Freshness
 * @property {unknown} [version] The present version of the subject.
 * @property {number} [maxAge_ms]
 */

export class Calls {
  /** @type {Map<string, { path: string, controller: AbortController }>} */
  #running = new Map();
  #send;
  #deliver;

  /**
   * @param {(path: string, signal: AbortSignal) => Promise<Reply>} send
   * @param {(name: string, answer: Answer) => void} deliver
   */
  constructor(send, deliver) {
    this.#send = send;
    this.#deliver = deliver;
  }

  /** @param {string} name */
  isRunning(name) {
    return this.#running.has(name);
  }

  /**
   * Sends a request, unless the same one is under way. A request without a reply is delivered as an error.
   * @param {string} name
   * @param {string} path
   * @param {unknown} [version]
   */
  async start(name, path, version) {
    if (this.#running.get(name)?.path === path) return;
    this.cancel(name);
    const controller = new AbortController();
    this.#running.set(name, { path, controller });
    const unanswered = () => ({ kind: "unanswered", message: "The daemon did not answer." });
    const reply = await this.#send(path, controller.signal).catch(unanswered);
    if (controller.signal.aborted) return;
    this.#running.delete(name);
    this.#deliver(name, { path, reply, at: Date.now(), version });
  }

  /**
   * Ends a request without delivering its reply.
   * @param {string} name
   */
  cancel(name) {
    this.#running.get(name)?.controller.abort();
    this.#running.delete(name);
  }

  /** @param {string} kept The name of the only request that goes on. */
  cancelAllBut(kept) {
    for (const name of this.#running.keys()) {
      if (name !== kept) this.cancel(name);
    }
  }
}

/**
 * Whether the request for an answer should be repeated.
 * @param {Answer} answer
 * @param {Freshness} freshness
 */
export function isOutdated({ reply, at, version: asked }, { version, maxAge_ms = Infinity }) {
  const age_ms = Date.now() - at;
  if (reply.kind === "unanswered") return age_ms > RETRY_MS;
  return asked !== version || age_ms > maxAge_ms;
}
