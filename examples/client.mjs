// Get, set and watch from Node, without packages: client.mjs get KEY | set KEY VALUE | watch PATTERN
import { spawnSync } from "node:child_process";
import http from "node:http";
import { createInterface } from "node:readline";
import { json, text } from "node:stream/consumers";

const socketPath = JSON.parse(spawnSync("chinwag", ["status", "--json"], { stdio: [0, "pipe", 2] }).stdout).socket;

async function request(method, path, body) {
  const reply = await new Promise((resolve, reject) => http.request({ socketPath, method, path }, resolve).on("error", reject).end(body));
  if (reply.statusCode >= 300) throw new Error((await json(reply)).message);
  return reply;
}

const get = async (key) => text(await request("GET", `/v1/keys/${encodeURIComponent(key)}`));
const set = async (key, value) => json(await request("PUT", `/v1/keys/${encodeURIComponent(key)}`, value));

// Yields the current values, and then each change. Ends when the daemon stops.
async function* watch(pattern) {
  const input = await request("GET", `/v1/watch?current&pattern=${encodeURIComponent(pattern)}`);
  for await (const line of createInterface({ input })) {
    const item = line.startsWith("data:") && JSON.parse(line.slice(5));
    if (item.key) yield item;
  }
}

const [command, key, value] = process.argv.slice(2);
if (command === "get") console.log(await get(key));
if (command === "set") await set(key, value);
if (command === "watch") for await (const item of watch(key)) console.log(item.key, item.value);
