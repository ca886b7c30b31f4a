"""Get, set and watch text from Python, without packages: client.py get KEY | set KEY VALUE | watch PATTERN"""
import http.client, json, socket, subprocess, sys
from urllib.parse import quote

STATUS = subprocess.run(["chinwag", "status", "--json"], capture_output=True, text=True)
SOCKET = json.loads(STATUS.stdout or sys.exit(json.loads(STATUS.stderr)["message"]))["socket"]

def request(method, path, body=None):
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(SOCKET)
    connection.request(method, path, body)
    if (reply := connection.getresponse()).status >= 300: raise RuntimeError(json.load(reply)["message"])
    return reply

def get(key): return request("GET", "/v1/keys/" + quote(key, safe="")).read().decode()
def set(key, value): request("PUT", "/v1/keys/" + quote(key, safe=""), value.encode()).read()

def watch(pattern):  # Yields the current values, and then each change.
    for line in request("GET", "/v1/watch?current&pattern=" + quote(pattern, safe="")):
        if line.startswith(b"data:") and "key" in (item := json.loads(line[5:])): yield item
    raise ConnectionError("the daemon has stopped")

if __name__ == "__main__":
    command, *args = sys.argv[1:] or [None]
    if (command, len(args)) not in [("get", 1), ("set", 2), ("watch", 1)]: sys.exit(__doc__)
    if command == "get": print(get(*args))
    if command == "set": set(*args)
    if command == "watch":
        for item in watch(*args): print(item["key"], item.get("value", item.get("what")), flush=True)
