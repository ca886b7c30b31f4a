// Requests to `chinwag web` or `chinwag lab --web`, which pass them on to a daemon.
import { recordRefusal, token } from "./token.js";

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

/** The reply to a request, which may be a `chinwag.error`. A request with a body is a POST. */
export async function request(path, { timeout = TIMEOUT_MS, body, signal: cancelled } = {}) {
  const secret = token();
  const headers = { Authorization: `Bearer ${secret}` };
  const method = body ? "POST" : "GET";
  if (body) headers["Content-Type"] = "application/json";
  let status;
  let reply;
  try {
    const signal = AbortSignal.any([AbortSignal.timeout(timeout), cancelled].filter(Boolean));
    const response = await fetch(path, { method, headers, signal, body: body && JSON.stringify(body) });
    status = response.status;
    reply = await response.json();
  } catch (error) {
    throw new FetchError(error.name === "TimeoutError" ? "daemon" : "web");
  }
  if (status === 401) {
    recordRefusal(secret);
    throw new FetchError("token");
  }
  if (["unreachable", "gone", "timeout"].includes(reply.kind)) throw new FetchError("daemon");
  return reply;
}

/** Text for a pattern in a query, with its wildcards escaped. */
export const literal = (text) => encodeURIComponent(text.replace(/[*?]/g, "\\$&"));
