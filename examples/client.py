"""A client for the HTTP port of a chinwag daemon, with only the standard library.

Copy this file into your program:

    chinwag = Client.from_environment()
    chinwag.set("app/lunch", "pizza")
    chinwag.write({"op": "sadd", "key": "app/guests", "elements": ["ada"]})
    for keys in chinwag.mirror("app/"):
        print(keys)  # {"app/lunch": "pizza", "app/guests": {"ada"}}

Or try it in a shell:

    client.py get KEY | set KEY VALUE | incr KEY | watch PATTERN

CHINWAG_URL is the daemon's port, by default http://127.0.0.1:8500. CHINWAG_TOKEN is
the output of `chinwag config token`, with `--write` for a program that writes.
Instead, CHINWAG_TOKEN_FILE may name a file that has the token.

A register is a str, or bytes if it isn't UTF-8. A counter is an int, a set is a set,
a flag is True, a map is a dict, and concurrently written types are a Conflict.
"""

import base64
import json
import logging
import os
import sys
import time
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from urllib.parse import quote, urlencode, urlsplit

# A watch without changes sends a comment every 5 s, so a longer silence is a fault.
TIMEOUT_SECONDS = 15
RECONNECT_SECONDS = 1

log = logging.getLogger("chinwag")


class ChinwagError(Exception):
    """An error reply of the daemon. `kind` is for programs, such as "no_such_key"."""

    def __init__(self, status, error):
        super().__init__(": ".join([error["message"], *error["because"]]))
        self.status = status
        self.kind = error["kind"]


class Conflict(dict):
    """The values of several types that members wrote to one key, by type."""


class Client:
    """Threads may share a client, because each request has its own connection."""

    def __init__(self, url, token=None, token_file=None):
        if not token and not token_file:
            raise ValueError("a client needs a token; try: chinwag config token")
        parts = urlsplit(url)
        if parts.scheme != "http":
            raise ValueError(f"the URL must begin with http://, but is {url}")
        self._address = parts.netloc
        self._token = token
        self._token_file = token_file
        self._has_succeeded = False

    @classmethod
    def from_environment(cls):
        return cls(
            os.environ.get("CHINWAG_URL", "http://127.0.0.1:8500"),
            token=os.environ.get("CHINWAG_TOKEN"),
            token_file=os.environ.get("CHINWAG_TOKEN_FILE"),
        )

    def get(self, key):
        """Returns the value of a key of any type, or None if it doesn't exist."""
        try:
            with self._request("GET", f"{_key_path(key)}?json") as response:
                return _value_of(_types_of(json.load(response)))
        except ChinwagError as error:
            if error.kind == "no_such_key":
                return None
            raise

    def set(self, key, value):
        """Sets a register to a str or to bytes."""
        body = value.encode() if isinstance(value, str) else value
        with self._request("PUT", _key_path(key), body) as response:
            response.read()

    def delete(self, key):
        self.write({"op": "del", "key": key})

    def incr(self, key, by=1):
        """Adds to a counter, and returns its new sum.

        Returns None if the daemon has stored the write, but doesn't know the sum,
        because other members have yet to send it earlier writes.
        """
        reply = self.write({"op": "incr", "key": key, "by": by})
        if reply.get("inconclusive"):
            return None
        return int(reply["results"][0]["count"])

    def write(self, *ops):
        """Applies all operations of `POST /v1/write` or none. Returns the reply.

        After a broken connection the write may be stored, and a repeated `incr` would
        count twice. So this method never repeats a request.
        """
        body = json.dumps({"ops": ops}, default=_to_json).encode()
        with self._request("POST", "/v1/write", body) as response:
            return json.load(response)

    def watch(self, pattern):
        """Yields each event of `GET /v1/watch` as (name, data), and reconnects.

        After "reset", discard all keys. A "cell" follows for each key that exists,
        and then "ready". A "change" may come at any time.
        """
        position = None
        while True:
            query = {"pattern": pattern, "current": "true"}
            if position is not None:
                query["position"] = position
            try:
                with self._request("GET", f"/v1/watch?{urlencode(query)}") as response:
                    # The daemon sends a reset only in reply to a position.
                    if position is None:
                        yield "reset", {"message": "the watch begins"}
                    for name, data in _read_events(response):
                        # An event without a position is among the cells, where a
                        # watch can't resume.
                        position = data.get("position")
                        yield name, data
                log.warning("the daemon has ended the watch; reconnecting")
            except (OSError, HTTPException) as error:
                log.warning("cannot watch: %s; reconnecting", error)
            except ChinwagError as error:
                # A wrong token or pattern would stay wrong.
                if error.status < 500 and not self._awaits_new_token(error):
                    raise
                log.warning("cannot watch: %s; reconnecting", error)
            time.sleep(RECONNECT_SECONDS)

    def mirror(self, pattern):
        """Yields a dict of all matching keys, at the start and after each change.

        The next change modifies that dict, so copy it if you need to keep it.
        """
        types_by_key = {}
        values = {}
        is_ready = False
        for name, data in self.watch(pattern):
            if name == "reset":
                types_by_key = {}
                values = {}
                is_ready = False
            elif name == "ready":
                is_ready = True
            elif name in ("cell", "change"):
                key = data["key"]
                if name == "cell":
                    types_by_key[key] = _types_of(data)
                else:
                    _apply(types_by_key, [key, *data.get("field", [])], data)
                if key in types_by_key:
                    values[key] = _value_of(types_by_key[key])
                else:
                    values.pop(key, None)
            if is_ready:
                yield values

    def _awaits_new_token(self, error):
        """After a renewal, the file has the old token until it is written again."""
        return error.status == 401 and not self._token and self._has_succeeded

    @contextmanager
    def _request(self, method, path, body=None):
        # The file is read each time, so that a new token needs no restart.
        token = self._token or Path(self._token_file).read_text()
        headers = {"Authorization": f"Bearer {token.strip()}"}
        # Unlike urllib, http.client sends the token to no proxy.
        connection = HTTPConnection(self._address, timeout=TIMEOUT_SECONDS)
        try:
            connection.request(method, path, body, headers)
            with connection.getresponse() as response:
                if response.status >= 300:
                    raise _error_of(response)
                self._has_succeeded = True
                yield response
        finally:
            connection.close()


def _key_path(key):
    return "/v1/keys/" + quote(key, safe="")


def _error_of(response):
    if response.getheader("Content-Type") == "application/json":
        return ChinwagError(response.status, json.load(response))
    return HTTPException(f"status {response.status} is no reply of chinwag's API")


def _read_events(response):
    """Parses server-sent events. An event counts only once its empty line arrives."""
    fields = {}
    for line in response:
        if line != b"\n":
            name, _, value = line.partition(b": ")
            fields[name] = value
            continue
        if b"data" in fields:
            yield fields[b"event"].decode().strip(), json.loads(fields[b"data"])
        fields = {}


# A mirror stores the "types" of each key: a dict from the name of a type to its
# content. It has several entries only in a conflict. The content of a map has the
# types of each field.


def _types_of(cell):
    kind = cell["kind"]
    if kind == "register":
        return {kind: _written_value(cell)}
    if kind == "counter":
        return {kind: int(cell["count"])}
    if kind == "set":
        return {kind: {_element_of(element) for element in cell["elements"]}}
    if kind == "flag":
        return {kind: True}
    if kind == "map":
        fields = cell["fields"].items()
        return {kind: {name: _types_of(field) for name, field in fields}}
    if kind == "conflict":
        types = {}
        for content in cell["contents"]:
            types.update(_types_of(content))
        return types
    raise ValueError(f"this client doesn't know the type {kind}")


def _apply(types_by_name, path, change):
    """Applies a change to the key or field at `path`."""
    name, *rest = path
    types = types_by_name.get(name, {})
    if rest:
        _apply(types.setdefault("map", {}), rest, change)
    else:
        types = _changed_types(types, change)

    # A set ends with its last element, a map with its last field, and a key with its
    # last type.
    for kind in ("set", "map"):
        if not types.get(kind):
            types.pop(kind, None)
    if types:
        types_by_name[name] = types
    else:
        types_by_name.pop(name, None)


def _changed_types(old, change):
    other_kinds = change.get("other_kinds", [])
    types = {kind: old[kind] for kind in other_kinds if kind in old}
    what = change["what"]
    if what in ("set", "merge"):
        types["register"] = _written_value(change)
    elif what == "incr":
        types["counter"] = int(change["count"])
    elif what == "sadd":
        types["set"] = old.get("set", set()) | {_written_value(change)}
    elif what == "srem":
        types["set"] = old.get("set", set()) - {_written_value(change)}
    elif what == "enable":
        types["flag"] = True
    elif what not in ("del", "disable"):
        raise ValueError(f"this client doesn't know the change {what}")
    return types


def _value_of(types):
    values = dict(types)
    if "map" in types:
        fields = types["map"].items()
        values["map"] = {name: _value_of(field) for name, field in fields}
    if len(values) > 1:
        return Conflict(values)
    [value] = values.values()
    return value


def _written_value(data):
    if "value" in data:
        return data["value"]
    return base64.b64decode(data["value_base64"])


def _element_of(element):
    if isinstance(element, str):
        return element
    return base64.b64decode(element["base64"])


def _to_json(value):
    """Converts the values that JSON lacks."""
    if isinstance(value, bytes):
        return {"base64": base64.b64encode(value).decode()}
    if isinstance(value, set):
        return sorted(value, key=repr)
    raise TypeError(f"JSON has no {type(value).__name__}")


def main(arguments):
    command, *rest = arguments or [None]
    if (command, len(rest)) not in [("get", 1), ("set", 2), ("incr", 1), ("watch", 1)]:
        sys.exit("usage: client.py get KEY | set KEY VALUE | incr KEY | watch PATTERN")

    client = Client.from_environment()
    if command == "get":
        print(json.dumps(client.get(*rest), default=_to_json))
    elif command == "set":
        client.set(*rest)
    elif command == "incr":
        print(json.dumps(client.incr(*rest)))
    else:
        for keys in client.mirror(*rest):
            print(json.dumps(keys, default=_to_json), flush=True)


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except (ChinwagError, HTTPException, OSError, ValueError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
