"""An HTTP server and a mail server that record each action, and then fail as a test specifies."""

import select
import socket
import socketserver
import ssl
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path

NO_HOST = "service.invalid"


def make_certificate(directory):
    """Return a file with a key and a self-signed certificate for 127.0.0.1."""
    flags = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /CN=test"
    command = [Path(sys.base_prefix, "bin/openssl"), *flags.split()]
    path = directory / "certificate.pem"
    path.write_bytes(subprocess.check_output([*command, "-addext", "subjectAltName=IP:127.0.0.1"]))
    return str(path)


def forbid_lookups(monkeypatch):
    """Make every name fail in the real `getaddrinfo`, without a query to a resolver."""
    lookup = socket.getaddrinfo

    def numeric(host, port, family=0, type=0, proto=0, flags=0):
        return lookup(host, port, family, type, proto, flags | socket.AI_NUMERICHOST)

    monkeypatch.setattr(socket, "getaddrinfo", numeric)
    monkeypatch.setenv("no_proxy", "*")


def reserve_port():
    """Return a socket whose port refuses connections, until a server of the test listens there."""
    reserved = socket.socket()
    reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reserved.bind(("127.0.0.1", 0))
    return reserved


class Peer(socketserver.ThreadingTCPServer):
    """Listens only between `start` and `stop`, always on the same port."""

    daemon_threads = True
    starttls_certificate = None

    def __init__(self, handler, certificate=None):
        self.reserved, self.certificate = reserve_port(), certificate
        super().__init__(self.reserved.getsockname(), handler, bind_and_activate=False)
        self.socket.close()
        self.port, self.actions, self.fault = self.server_address[1], [], None
        self.url = f"{'https' if certificate else 'http'}://127.0.0.1:{self.port}"

    def start(self):
        self.socket = socket.create_server(self.server_address)
        if self.certificate:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(self.certificate)
            self.socket = tls.wrap_socket(self.socket, True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def stop(self):
        if self.socket.fileno() != -1:
            self.shutdown()
            self.socket.close()

    def __exit__(self, *_):
        self.stop()
        self.reserved.close()

    def handle_error(self, *_):
        pass  # a client that has given up is gone


class Http(BaseHTTPRequestHandler):
    """The fault is "lose", "die", a status or a redirect's URL. An action is a port and a body."""

    protocol_version, wbufsize = "HTTP/1.1", -1

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        fault = self.server.fault
        if not isinstance(fault, int):
            self.server.actions.append((self.client_address[1], body))
        if fault == "die":
            self.server.stop()
        if fault in ("lose", "die"):
            self.close_connection = True
            return
        self.send_response(fault if isinstance(fault, int) else 303 if fault else 200)
        self.send_header("Location", fault or "")
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

    def log_message(self, *_):
        pass


class Hangup(socketserver.BaseRequestHandler):
    """Closes each connection, as a TCP load balancer without a backend does."""


class Proxy(Http):
    """The fault is "relay", "close", or a status for CONNECT, after which it closes too."""

    def do_CONNECT(self):
        self.server.actions.append(self.path)
        self.close_connection = True
        if self.server.fault == "relay":
            self.relay()
        elif self.server.fault != "close":
            self.send_response(self.server.fault)
            self.end_headers()

    def relay(self):
        with socket.create_connection(("127.0.0.1", self.path.partition(":")[2])) as upstream:
            self.connection.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {upstream: self.connection, self.connection: upstream}
            while data := (source := select.select(other, [], [])[0][0]).recv(65536):
                other[source].sendall(data)


class Smtp(socketserver.StreamRequestHandler):
    """The fault is the `smtp` of a shared case. For the reply None, the server stalls."""

    def handle(self):
        stages = {b"AUTH": ("login", 235), b"MAIL": ("sender", 250), b"RCPT": ("recipients", 250)}
        self.reply("greeting", 220)
        while line := self.rfile.readline():
            match line[:4].upper():
                case b"EHLO" if self.server.fault and self.server.fault["at"] == "hello":
                    self.reply("hello", 250)
                    if self.server.fault.get("resets"):
                        self.request.recv(1, socket.MSG_PEEK)  # unread data causes a reset
                        self.rfile.close()
                        self.request.close()
                    return
                case b"EHLO":
                    self.wfile.write(b"250-test\r\n250-STARTTLS\r\n250 AUTH PLAIN\r\n")
                case b"STAR":
                    self.start_tls()
                case b"DATA":
                    self.reply("", 354)
                    self.server.actions.append(b"".join(iter(self.rfile.__next__, b".\r\n")))
                    self.reply("data", 250)
                case b"QUIT":
                    self.reply("quit", 221)
                case command:
                    self.reply(*stages.get(command, ("", 250)))

    def start_tls(self):
        self.reply("", 220)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.server.starttls_certificate)
        self.request = tls.wrap_socket(self.request, server_side=True)
        self.setup()

    def reply(self, stage, code):
        if self.server.fault and self.server.fault["at"] == stage:
            code = self.server.fault["reply"]
        if code is None:
            self.rfile.read()
        if not code:
            raise EOFError
        self.wfile.write(b"%d test\r\n" % code)
