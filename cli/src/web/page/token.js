// @ts-check
// The secret that each request needs.
//
// It is in the tab's own storage, which ends with the tab. A cookie would be sent to every other port of 127.0.0.1, and
// `localStorage` would keep it on disk for the next program on this port. A link that opens in a new window begins with an
// empty storage, so that window asks the open ones.

/** The time that a window without a token waits for one, before it sends its first request. */
const WAIT_MS = 1000;
const FORM = /^[0-9a-f]{32}$/;
const QUESTION = "token?";

/** It reaches only the windows with the same host and port. */
const windows = new BroadcastChannel("chinwag");
/** The tokens that the server has refused. A window that an earlier server on this port has served may still offer one. */
const refused = new Set([""]);

export const token = () => sessionStorage.getItem("token") ?? "";

/** Moves the token from the address that the command printed to the tab's storage. Returns whether there was one. */
export function takeToken() {
  const given = location.hash.slice(1);
  if (!FORM.test(given)) return false;
  sessionStorage.setItem("token", given);
  history.replaceState(null, "", location.pathname);
  return true;
}

/**
 * Records that the server has refused a token. The next request may then have one from another window.
 * @param {string} sent
 */
export function recordRefusal(sent) {
  refused.add(sent);
  windows.postMessage(QUESTION);
}

/**
 * Resolves when the tab has a token, or no other window has sent one in time.
 * @returns {Promise<void>}
 */
export function waitForToken() {
  return new Promise((resolve) => {
    if (token()) return resolve();
    windows.addEventListener("message", () => token() && resolve());
    windows.postMessage(QUESTION);
    setTimeout(resolve, WAIT_MS);
  });
}

windows.addEventListener("message", ({ data }) => {
  const hasToken = !refused.has(token());
  if (hasToken && data === QUESTION) windows.postMessage(token());
  else if (!hasToken && FORM.test(data) && !refused.has(data)) sessionStorage.setItem("token", data);
});
