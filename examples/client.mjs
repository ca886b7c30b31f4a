// Get, set and watch text from Node, without packages.
import { spawnSync } from "node:child_process";
import { fail } from "node:assert";
import http from "node:http";
import { createInterface } from "node:readline";
import { buffer, json } from "node:stream/consumers";

const { stdout, stderr } = spawnSync("chinwag", ["status", "--json"], { encoding: "utf8" });
const socketPath = JSON.parse(stdout || fail(stderr ? JSON.parse(stderr).message : "chinwag is not installed")).socket, utf8 = new TextDecoder("utf8", { fatal: true });

async function request(method, path, body) {
  const reply = await new Promise((resolve, reject) => http.request({ socketPath, method, path }, resolve).on("error", reject).end(body));
  return reply.statusCode < 300 ? reply : fail((await json(reply)).message);
}

export const get = async (key) => utf8.decode(await buffer(await request("GET", `/v1/keys/${encodeURIComponent(key)}`)));
export const set = async (key, value) => json(await request("PUT", `/v1/keys/${encodeURIComponent(key)}`, Buffer.from(value)));

export async function* watch(pattern) { // Yields the current values, and then each change.
  const input = await request("GET", `/v1/watch?current&pattern=${encodeURIComponent(pattern)}`);
  for await (const line of createInterface({ input })) if (/^data:.*"key":/.test(line)) yield JSON.parse(line.slice(5));
  fail("the daemon has stopped");
}

const [, program, command, key, value] = process.argv;
if (/(^|\/)client\.mjs$/.test(program)) // Not when it is imported.
  if (command === "get" && key) console.log(await get(key));
  else if (command === "set" && value !== undefined) await set(key, value);
  else if (command === "watch" && key) for await (const item of watch(key)) console.log(item.key, item.value ?? item.what);
  else fail("usage: client.mjs get KEY | set KEY VALUE | watch PATTERN");
