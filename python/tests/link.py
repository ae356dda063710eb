"""A relay that disconnects one client from the API server."""

import json
import os
import select
import socket
import socketserver
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import urlsplit


class Link(socketserver.ThreadingTCPServer):
    """One client's TCP connection to the API server. While `is_up` is false, it closes every connection."""

    daemon_threads = True

    def __init__(self, server: str, is_up: bool) -> None:
        super().__init__(("127.0.0.1", 0), _Relay)
        url = urlsplit(server)
        self.upstream = (url.hostname, url.port or 443)
        self.is_up = is_up


class _Relay(socketserver.BaseRequestHandler):
    server: Link

    def handle(self) -> None:
        with suppress(OSError), socket.create_connection(self.server.upstream) as upstream:
            peers = {self.request: upstream, upstream: self.request}
            while self.server.is_up:
                for readable in select.select(list(peers), [], [], 0.1)[0]:
                    if not (data := readable.recv(65536)):
                        return
                    peers[readable].sendall(data)


@contextmanager
def linked(kubeconfig: Path, *, is_up: bool = True) -> Iterator[Link]:
    """Starts a link, and writes a kubeconfig that uses it."""
    view = [os.environ["SLUICE_KUBECTL"], "config", "view", "--raw", "--flatten", "--minify", "-o", "json"]
    config = json.loads(subprocess.check_output(view))
    cluster = config["clusters"][0]["cluster"]
    with Link(cluster["server"], is_up) as link:
        threading.Thread(target=link.serve_forever, daemon=True).start()
        cluster["server"] = f"https://127.0.0.1:{link.server_address[1]}"
        kubeconfig.write_text(json.dumps(config))
        try:
            yield link
        finally:
            link.shutdown()
