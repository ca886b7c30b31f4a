"""Get, set and watch from Python, without packages: client.py get KEY | set KEY VALUE | watch PATTERN"""
import http.client, json, socket, subprocess, sys
from urllib.parse import quote

SOCKET = json.loads(subprocess.run(["chinwag", "status", "--json"], stdout=subprocess.PIPE).stdout)["socket"]

def request(method, path, body=None):
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(SOCKET)
    connection.request(method, path, body)
    reply = connection.getresponse()
    if reply.status >= 300:
        raise RuntimeError(json.load(reply)["message"])
    return reply

def get(key):
    return request("GET", "/v1/keys/" + quote(key, safe="")).read().decode()

def set(key, value):
    request("PUT", "/v1/keys/" + quote(key, safe=""), value.encode()).read()

def watch(pattern):  # Yields the current values, and then each change. Ends when the daemon stops.
    lines = request("GET", "/v1/watch?current&pattern=" + quote(pattern, safe=""))
    return (item for line in lines if line.startswith(b"data:") and "key" in (item := json.loads(line[5:])))

if __name__ == "__main__":
    result = {"get": get, "set": set, "watch": watch}[sys.argv[1]](*sys.argv[2:])
    for item in [result] if isinstance(result, str) else result or []:
        print(item if item is result else f"{item['key']} {item.get('value')}", flush=True)
