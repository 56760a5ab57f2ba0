"""A service that performs each request, and then responds as its script specifies."""

import json
import socket
import struct
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness import PATIENCE

RAW = {
    "close": b"",
    "not HTTP": b"hello\r\n\r\n",
    "cut off": b'HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n{"id": "re',
    "cut chunk": b'HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n63\r\n{"id": "re',
    "cut without length": b'HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n\r\n{"id": "re',
    "not JSON": b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n<html>",
    "bad gzip": b"HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\nContent-Length: 4\r\n\r\nnope",
    "error page": b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 6\r\n\r\n<html>",
}
STRIPE_ERRORS = {
    "approval_required": (403, {"type": "invalid_request_error", "code": "approval_required"}),
    "idempotency_error": (400, {"type": "idempotency_error"}),
    402: (402, {"type": "card_error", "code": "card_declined"}),
}


class Service(ThreadingHTTPServer):
    """The last element of `script` repeats. `closed_url` refuses every connection."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url, self.script = f"http://127.0.0.1:{self.server_port}", []
        self.closed = socket.socket()
        self.closed.bind(("127.0.0.1", 0))
        self.closed_url = f"http://127.0.0.1:{self.closed.getsockname()[1]}"
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
        self.closed.close()

    def handle_error(self, *_):
        pass  # a client that has timed out is gone


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        script = self.server.script
        match step := script.pop(0) if len(script) > 1 else script[0]:
            case "timeout" | "stalled body":
                self.wfile.write(RAW["cut off"] if step == "stalled body" else b"")
                self.connection.settimeout(PATIENCE)
                self.rfile.read(1)
            case "reset":
                self.connection.setsockopt(
                    socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)
                )
                self.rfile.close()
                self.connection.close()
            case "redirect":
                self.respond(303, {}, self.server.url)
            case "redirect to nowhere":
                self.respond(303, {}, self.server.closed_url)
            case _ if step in RAW:
                self.wfile.write(RAW[step])
            case _:
                self.respond(*STRIPE_ERRORS.get(step, (step, {"type": "api_error"})))

    do_GET = do_POST

    def respond(self, status, error, location=None):
        body = json.dumps({"error": {"message": "no", **error}, "__type": "Refused"}).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        if location:
            self.send_header("Location", location)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass
