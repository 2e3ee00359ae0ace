"""The service of doc/howto/services.md: service.py PORT DIRECTORY. It appends a line for each request to the file "calls".

It refuses the next request if the file "ban" exists, and all requests for the path /down. The text "slow" waits for the file "gate".
A file "NAME.status" has the status for the path /hook/NAME.
A POST to /moved/STATUS is redirected with that status. A GET succeeds, unless it meets the ban.
"""

import contextlib
import json
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

directory = Path(sys.argv[2])


class Service(BaseHTTPRequestHandler):
    def do_POST(self):
        texts = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        is_refused = self.path == "/down" or (directory / "ban").exists()
        (directory / "ban").unlink(missing_ok=True)
        status = 429 if is_refused else 200
        if self.path.startswith("/hook/"):
            with contextlib.suppress(FileNotFoundError):
                status = int((directory / f"{self.path.removeprefix('/hook/')}.status").read_text() or 200)
        with open(directory / "calls", "a") as calls:
            call = {"path": self.path, "is_refused": status != 200, "texts": texts, "id": self.headers["Webhook-Id"]}
            print(json.dumps(call), file=calls)
        while "slow" in texts and not (directory / "gate").exists():
            time.sleep(0.02)
        if self.path.startswith("/moved/"):
            self.send_response(int(self.path.removeprefix("/moved/")))
            self.send_header("Location", "/")
            self.end_headers()
            return
        self.send_response(status)
        self.send_header("Retry-After", "600" if self.path == "/down" else "1")
        self.end_headers()
        self.wfile.write(json.dumps([[len(text)] for text in texts]).encode())

    def do_GET(self):
        self.send_response(429 if (directory / "ban").exists() else 200)
        (directory / "ban").unlink(missing_ok=True)
        self.send_header("Retry-After", "1")
        self.end_headers()
        self.wfile.write(b"[[0]]")

    def log_message(self, *_):
        pass


with ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Service) as server:
    (directory / "calls").touch()
    server.serve_forever()
