"""Each HTTP client makes 100 calls while its service is down."""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

import effectd
from harness import PATIENCE, wait_until
from peers import Http, Peer
from test_outage import CLIENTS, offline  # noqa: F401


def test_each_call_arrives_once_after_an_outage_of_a_minute(dev, certificate):
    def work(use, send, peer):
        @effectd.once(use.__name__, "{n}", nothing_done=effectd.NotConnected, wait=0)
        def pay(n: int) -> None:
            send(str(n))

        def try_all():
            for n in sorted(pending):
                with contextlib.suppress(effectd.TryLater):
                    pay(n)
                    pending.remove(n)
            return not pending

        pending = set(range(100))
        with peer:
            for _ in range(3):
                try_all()
                time.sleep(20)
            peer.start()
            wait_until(try_all)
        bodies = [body for _, body in peer.actions]
        assert len(bodies) == len(set(bodies)) == 100

    peers = {use: Peer(Http) for use in CLIENTS}
    sends = [use(peer.url, certificate, PATIENCE) for use, peer in peers.items()]
    with ThreadPoolExecutor(len(CLIENTS)) as pool:
        list(pool.map(work, CLIENTS, sends, peers.values()))
