"""A web page that counts its visits in chinwag: visits.py IP:PORT

compose.yaml runs it beside a daemon. If that daemon is a member of a larger overlay,
each member can run a copy, and all copies show the sum of their visits.
"""

import sys
from http import HTTPStatus
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from client import ChinwagError, Client

chinwag = Client.from_environment()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        # A browser also asks for an icon, which is no visit.
        if self.path != "/":
            self.send_error(HTTPStatus.NOT_FOUND)
            return

        try:
            visits = chinwag.incr("visits")
        except (ChinwagError, HTTPException, OSError) as error:
            self.log_error("cannot count the visit: %s", error)
            self.send_error(HTTPStatus.SERVICE_UNAVAILABLE)
            return

        if visits is None:
            page = "Your visit is counted, but its number is not known yet.\n"
        else:
            page = f"This is visit {visits}.\n"
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.end_headers()
        self.wfile.write(page.encode())


if __name__ == "__main__":
    ip, _, port = sys.argv[1].rpartition(":")
    ThreadingHTTPServer((ip, int(port)), Handler).serve_forever()
