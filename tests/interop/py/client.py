"""A py-libp2p program that uses chinwag's Kademlia gateway.

It reads blobs that a member has put, and checks that its own put is refused. It isn't a member, and uses
only the protocol's name and the format of keys.

    python client.py ADDRESS BLOB...

ADDRESS is the gateway's TCP multiaddr with its peer id. The members' blobs are given as text and requested by hash.
Prints one line per successful step, and exits with 1 at the first failure.
"""

import sys
import time

import trio
from blake3 import blake3
from libp2p import kad_dht, new_host
from libp2p.custom_types import TProtocol
from libp2p.host.ping import PingService
from libp2p.kad_dht.kad_dht import DHTMode, KadDHT
from libp2p.peer.peerinfo import info_from_p2p_addr
from libp2p.records.validator import NamespacedValidator, Validator
from libp2p.tools.anyio_service import background_trio_service
from multiaddr import Multiaddr

PROTOCOL = TProtocol("/chinwag/kad/1.0.0")
TIMEOUT_S = 60


def set_protocol(protocol: TProtocol) -> None:
    """Py-libp2p has its protocol's name as a constant, which each of its modules imports for itself."""
    named = [m for n, m in sys.modules.items() if n.startswith(kad_dht.__name__) and hasattr(m, "PROTOCOL_ID")]
    assert named, "py-libp2p keeps its protocol's name elsewhere by now"
    for module in named:
        module.PROTOCOL_ID = protocol


def key(value: bytes) -> str:
    return f"/chinwag/blob/{blake3(value).hexdigest()}"


class Blobs(Validator):
    """A blob is valid if its hash matches its key, so two valid ones are equal."""

    def validate(self, name: str, value: bytes) -> None:
        if name != key(value):
            raise ValueError("the blob has another hash than its key says")

    def select(self, name: str, values: list[bytes]) -> int:
        return 0


async def with_program(address: str, use) -> None:
    """Runs `use(dht, gateway)` in a program of its own that is connected to the gateway."""
    host = new_host()
    gateway = info_from_p2p_addr(Multiaddr(address))
    # No peer dials this host, so any address will do.
    async with host.run(listen_addrs=[Multiaddr("/ip4/127.0.0.1/tcp/0")]):
        await host.connect(gateway)
        blobs = NamespacedValidator({"chinwag": Blobs()}, strict_validation=True)
        dht = KadDHT(
            host,
            DHTMode.CLIENT,
            validator=blobs,
            validator_changed=True,
            protocol_prefix=TProtocol("/chinwag"),
            strict_validation=True,
        )
        async with background_trio_service(dht):
            assert await dht.add_peer(gateway.peer_id), "the gateway comes into the routing table"
            await use(dht, gateway.peer_id)


async def main(address: str, others: list[str]) -> None:
    set_protocol(PROTOCOL)
    own = f"from py at {time.time_ns()}".encode()

    async def write(dht: KadDHT, gateway) -> None:
        assert len(await PingService(dht.host).ping(gateway)) == 1, "the gateway answers a ping"
        print(f"connected to {gateway}, and pinged it")
        # `put_value` doesn't report a refusal, so the request is sent one layer below.
        send = dht.value_store._store_at_peer
        assert not await send(gateway, key(own).encode(), own), "the gateway refuses a put"
        print("the put was refused")

    async def read(dht: KadDHT, _gateway) -> None:
        assert await dht.get_value(key(own)) is None, "a refused blob is not served"
        for other in others:
            assert await dht.get_value(key(other.encode())) == other.encode(), "a member's blob is served"
            print(f"got a member's blob: {other}")

    with trio.fail_after(TIMEOUT_S):
        await with_program(address, write)
        await with_program(address, read)
    print("py-libp2p: all checks passed")


if __name__ == "__main__":
    trio.run(main, sys.argv[1], sys.argv[2:])
