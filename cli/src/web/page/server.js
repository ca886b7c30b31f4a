// Requests to `chinwag web` or `chinwag lab --web`, which pass them on to a daemon.

/** Time for an answer. The page asks once a second, so it reports a daemon that stops within four seconds. */
const TIMEOUT_MS = 2800;
/** Time for an answer that other members contribute to. */
export const MEMBERS_TIMEOUT_MS = 7000;

/** A failed request: "web" (server unreachable), "token" (token refused) or "daemon", with its message. */
export class FetchError extends Error {
  constructor(failure, message = "") {
    super(message);
    this.failure = failure;
  }
}

/** Moves the token from the address that the command printed to the tab's storage. Returns whether there was one. */
export function takeToken() {
  if (!/^#[0-9a-f]{32}$/.test(location.hash)) return false;
  sessionStorage.setItem("token", location.hash.slice(1));
  history.replaceState(null, "", location.pathname);
  return true;
}

/** The reply to a request, which may be a `chinwag.error`. A request with a body is a POST. */
export async function request(path, { timeout = TIMEOUT_MS, body } = {}) {
  const headers = { Authorization: `Bearer ${sessionStorage.getItem("token") ?? ""}` };
  const method = body ? "POST" : "GET";
  if (body) headers["Content-Type"] = "application/json";
  let status;
  let reply;
  try {
    const signal = AbortSignal.timeout(timeout);
    const response = await fetch(path, { method, headers, signal, body: body && JSON.stringify(body) });
    status = response.status;
    reply = await response.json();
  } catch (error) {
    throw new FetchError(error.name === "TimeoutError" ? "daemon" : "web");
  }
  if (status === 401) throw new FetchError("token");
  if (["unreachable", "gone", "timeout"].includes(reply.kind)) throw new FetchError("daemon");
  return reply;
}

/** Text for a pattern in a query, with its wildcards escaped. */
export const literal = (text) => encodeURIComponent(text.replace(/[*?]/g, "\\$&"));
