// A client for the HTTP port of a chinwag daemon, with only Node's own modules.
//
// Copy this file into your program:
//
//   const chinwag = Client.fromEnvironment();
//   await chinwag.set("app/lunch", "pizza");
//   await chinwag.write({ op: "sadd", key: "app/guests", elements: ["ada"] });
//   for await (const keys of chinwag.mirror("app/")) {
//     console.log(keys); // Map { "app/lunch" => "pizza", ... }
//   }
//
// Or try it in a shell:
//
//   node client.mjs get KEY | set KEY VALUE | incr KEY | watch PATTERN
//
// CHINWAG_URL is the daemon's port, by default http://127.0.0.1:8500.
// CHINWAG_TOKEN is the output of `chinwag config token`, with `--write` for a
// program that writes. Instead, CHINWAG_TOKEN_FILE may name a file that has
// the token.
//
// A register is a string, or a Buffer if it isn't UTF-8. A counter is a BigInt,
// a set is a Set, a flag is true, a map is a Map, and concurrently written
// types are a Conflict.

import { existsSync, realpathSync } from "node:fs";
import { readFile } from "node:fs/promises";
import http from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

// A watch without changes sends a comment every 5 s, so a longer silence is a
// fault.
const TIMEOUT_MS = 15_000;
const RECONNECT_MS = 1_000;

/** An error reply of the daemon. `kind` is for programs: "no_such_key". */
export class ChinwagError extends Error {
  constructor(status, error) {
    super([error.message, ...error.because].join(": "));
    this.name = "ChinwagError";
    this.status = status;
    this.kind = error.kind;
  }
}

/** The values of several types that members wrote to one key, by type. */
export class Conflict extends Map {}

export class Client {
  #url;
  #token;
  #tokenFile;
  #hasSucceeded = false;

  constructor(url, { token, tokenFile } = {}) {
    if (!token && !tokenFile) {
      throw new Error("a client needs a token; try: chinwag config token");
    }
    if (!url.startsWith("http://")) {
      throw new Error(`the URL must begin with http://, but is ${url}`);
    }
    this.#url = new URL(url);
    this.#token = token;
    this.#tokenFile = tokenFile;
  }

  static fromEnvironment() {
    return new Client(process.env.CHINWAG_URL ?? "http://127.0.0.1:8500", {
      token: process.env.CHINWAG_TOKEN,
      tokenFile: process.env.CHINWAG_TOKEN_FILE,
    });
  }

  /** Returns the value of a key of any type, or undefined if it is missing. */
  async get(key) {
    try {
      const response = await this.#request("GET", `${keyPath(key)}?json`);
      return valueOf(typesOf(parseJson(await text(response))));
    } catch (error) {
      if (error.kind === "no_such_key") {
        return undefined;
      }
      throw error;
    }
  }

  /** Sets a register to a string or a Buffer. */
  async set(key, value) {
    await text(await this.#request("PUT", keyPath(key), Buffer.from(value)));
  }

  async delete(key) {
    await this.write({ op: "del", key });
  }

  /**
   * Adds a Number or a BigInt to a counter, and returns its new sum.
   *
   * Returns undefined if the daemon has stored the write, but doesn't know the
   * sum, because other members have yet to send it earlier writes.
   */
  async incr(key, by = 1) {
    const reply = await this.write({ op: "incr", key, by: BigInt(by) });
    return reply.inconclusive ? undefined : BigInt(reply.results[0].count);
  }

  /**
   * Applies all operations of `POST /v1/write` or none. Returns the reply.
   *
   * After a broken connection the write may be stored, and a repeated `incr`
   * would count twice. So this method never repeats a request.
   */
  async write(...ops) {
    const body = toJson({ ops });
    const response = await this.#request("POST", "/v1/write", body);
    return parseJson(await text(response));
  }

  /**
   * Yields each event of `GET /v1/watch` as { name, data }, and reconnects.
   *
   * After "reset", discard all keys. A "cell" follows for each key that exists,
   * and then "ready". A "change" may come at any time.
   */
  async *watch(pattern = "*") {
    let position;
    while (true) {
      const query = new URLSearchParams({ pattern, current: true });
      if (position !== undefined) {
        query.set("position", position);
      }
      let response;
      try {
        response = await this.#request("GET", `/v1/watch?${query}`);
        // The daemon sends a reset only in reply to a position.
        if (position === undefined) {
          yield { name: "reset", data: { message: "the watch begins" } };
        }
        for await (const event of readEvents(response)) {
          // An event without a position is among the cells, where a watch
          // can't resume.
          position = event.data.position;
          yield event;
        }
        console.warn("the daemon has ended the watch; reconnecting");
      } catch (error) {
        // A wrong token or pattern would stay wrong.
        const isRefused = error instanceof ChinwagError && error.status < 500;
        if (isRefused && !this.#awaitsNewToken(error)) {
          throw error;
        }
        console.warn(`cannot watch: ${error.message}; reconnecting`);
      } finally {
        response?.destroy();
      }
      await sleep(RECONNECT_MS);
    }
  }

  /**
   * Yields a Map of all matching keys, at the start and after each change.
   *
   * The next change modifies that Map, so copy it if you need to keep it.
   */
  async *mirror(pattern) {
    let typesByKey = new Map();
    let values = new Map();
    let isReady = false;
    for await (const { name, data } of this.watch(pattern)) {
      if (name === "reset") {
        typesByKey = new Map();
        values = new Map();
        isReady = false;
      } else if (name === "ready") {
        isReady = true;
      } else if (name === "cell" || name === "change") {
        if (name === "cell") {
          typesByKey.set(data.key, typesOf(data));
        } else {
          apply(typesByKey, [data.key, ...(data.field ?? [])], data);
        }
        if (typesByKey.has(data.key)) {
          values.set(data.key, valueOf(typesByKey.get(data.key)));
        } else {
          values.delete(data.key);
        }
      }
      if (isReady) {
        yield values;
      }
    }
  }

  /** After a renewal, the file has the old token until it is written again. */
  #awaitsNewToken(error) {
    return error.status === 401 && !this.#token && this.#hasSucceeded;
  }

  async #request(method, path, body) {
    // The file is read each time, so that a new token needs no restart.
    const token = this.#token || (await readFile(this.#tokenFile, "utf8"));
    const headers = { authorization: `Bearer ${token.trim()}` };
    // Each request has its own connection, because the daemon may close an
    // idle one just when a write is sent on it.
    const options = { method, path, headers, agent: false };

    // Unlike fetch, http.request keeps the keys "." and ".." in the path.
    const response = await new Promise((resolve, reject) => {
      const request = http.request(this.#url, options, resolve);
      request.on("error", reject);
      request.setTimeout(TIMEOUT_MS, () => {
        request.destroy(new Error("the daemon does not answer"));
      });
      request.end(body);
    });
    if (response.statusCode >= 300) {
      throw errorOf(response, await text(response));
    }
    this.#hasSucceeded = true;
    return response;
  }
}

function keyPath(key) {
  return `/v1/keys/${encodeURIComponent(key)}`;
}

function errorOf({ statusCode, headers }, body) {
  if (headers["content-type"] === "application/json") {
    return new ChinwagError(statusCode, JSON.parse(body));
  }
  return new Error(`status ${statusCode} is no reply of chinwag's API`);
}

/** Keeps each counter's sum as text, because a Number is exact only to 2^53. */
function parseJson(json) {
  return JSON.parse(json.replaceAll(/"count":(-?\d+)/g, '"count":"$1"'));
}

/** Parses server-sent events. One counts only once its empty line arrives. */
async function* readEvents(response) {
  let incomplete = "";
  for await (const chunk of response.setEncoding("utf8")) {
    const events = (incomplete + chunk).split("\n\n");
    incomplete = events.pop();
    for (const event of events) {
      const lines = event.split("\n");
      const field = (prefix) =>
        lines.find((line) => line.startsWith(prefix))?.slice(prefix.length);
      const data = field("data: ");
      if (data !== undefined) {
        yield { name: field("event: "), data: parseJson(data) };
      }
    }
  }
}

// A mirror stores the "types" of each key: a Map from the name of a type to its
// content. It has several entries only in a conflict. The content of a map has
// the types of each field. That of a set has the hexadecimal digits of each
// element, because a Set would take two equal Buffers for different ones.

function typesOf(cell) {
  if (cell.kind === "conflict") {
    return new Map(cell.contents.flatMap((content) => [...typesOf(content)]));
  }
  return new Map([[cell.kind, contentOf(cell)]]);
}

function contentOf(cell) {
  switch (cell.kind) {
    case "register":
      return writtenValue(cell);
    case "counter":
      return BigInt(cell.count);
    case "set":
      return new Map(cell.elements.map(elementOf).map((e) => [hex(e), e]));
    case "flag":
      return true;
    case "map":
      return mapValues(Object.entries(cell.fields), typesOf);
    default:
      throw new Error(`this client doesn't know the type ${cell.kind}`);
  }
}

/** Applies a change to the key or field at a path. */
function apply(typesByName, [name, ...rest], change) {
  let types = typesByName.get(name) ?? new Map();
  if (rest.length > 0) {
    types.set("map", types.get("map") ?? new Map());
    apply(types.get("map"), rest, change);
  } else {
    types = changedTypes(types, change);
  }

  // A set ends with its last element, a map with its last field, and a key with
  // its last type.
  for (const kind of ["set", "map"]) {
    if (types.get(kind)?.size === 0) {
      types.delete(kind);
    }
  }
  if (types.size > 0) {
    typesByName.set(name, types);
  } else {
    typesByName.delete(name);
  }
}

function changedTypes(old, change) {
  const otherKinds = change.other_kinds ?? [];
  const types = new Map([...old].filter(([kind]) => otherKinds.includes(kind)));
  const elements = old.get("set") ?? new Map();
  switch (change.what) {
    case "set":
    case "merge":
      return types.set("register", writtenValue(change));
    case "incr":
      return types.set("counter", BigInt(change.count));
    case "sadd":
      elements.set(hex(writtenValue(change)), writtenValue(change));
      return types.set("set", elements);
    case "srem":
      elements.delete(hex(writtenValue(change)));
      return types.set("set", elements);
    case "enable":
      return types.set("flag", true);
    case "del":
    case "disable":
      return types;
    default:
      throw new Error(`this client doesn't know the change ${change.what}`);
  }
}

function valueOf(types) {
  const values = new Conflict(types);
  if (types.has("set")) {
    values.set("set", new Set(types.get("set").values()));
  }
  if (types.has("map")) {
    values.set("map", mapValues(types.get("map"), valueOf));
  }
  const [value] = values.values();
  return values.size > 1 ? values : value;
}

function writtenValue(data) {
  return data.value ?? Buffer.from(data.value_base64, "base64");
}

function elementOf(element) {
  const isText = typeof element === "string";
  return isText ? element : Buffer.from(element.base64, "base64");
}

function hex(value) {
  return Buffer.from(value).toString("hex");
}

function mapValues(entries, convert) {
  return new Map([...entries].map(([name, value]) => [name, convert(value)]));
}

/** Like JSON.stringify, which knows no Map, Set, Buffer or BigInt. */
function toJson(value) {
  if (value instanceof Map) {
    const fields = [...value].map(([k, v]) => `${toJson(k)}: ${toJson(v)}`);
    return `{${fields.join(", ")}}`;
  }
  if (value instanceof Set) {
    return `[${[...value].map(toJson).sort().join(", ")}]`;
  }
  if (value instanceof Buffer) {
    return `{"base64": "${value.toString("base64")}"}`;
  }
  if (Array.isArray(value)) {
    return `[${value.map(toJson).join(", ")}]`;
  }
  if (value?.constructor === Object) {
    const fields = Object.entries(value).filter(([, v]) => v !== undefined);
    return toJson(new Map(fields));
  }
  return typeof value === "bigint" ? `${value}` : JSON.stringify(value ?? null);
}

async function main([command, ...rest]) {
  const argumentCounts = { get: 1, set: 2, incr: 1, watch: 1 };
  if (argumentCounts[command] !== rest.length) {
    throw new Error(
      "usage: client.mjs get KEY | set KEY VALUE | incr KEY | watch PATTERN",
    );
  }

  const client = Client.fromEnvironment();
  if (command === "get") {
    console.log(toJson(await client.get(...rest)));
  } else if (command === "set") {
    await client.set(...rest);
  } else if (command === "incr") {
    console.log(toJson(await client.incr(...rest)));
  } else {
    for await (const keys of client.mirror(...rest)) {
      console.log(toJson(keys));
    }
  }
}

/** Whether this file is the program, and not a module of another one. */
function isMain() {
  const program = process.argv[1] ?? "";
  const self = fileURLToPath(import.meta.url);
  return existsSync(program) && realpathSync(program) === self;
}

if (isMain()) {
  main(process.argv.slice(2)).catch((error) => {
    console.error(`error: ${error.message}`);
    process.exitCode = 1;
  });
}
