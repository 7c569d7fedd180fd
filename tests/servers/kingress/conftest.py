"""One lab for each module; every test leaves it empty."""

import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest

from kapi.crd.strategy import CustomStrategy
from kcore.env.loop import Loop
from tests.support.kcontrol.fixtures import pki
from tests.support.kingress.lab import PATIENCE_S, PODS, Lab

__all__ = ['pki']


@pytest.fixture(scope='module')
def shared_lab(pki):
    loop = Loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    lab = Lab(loop)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr('kapi.app.SHUTDOWN_S', 0.05)
        patch.setattr('kingress.writer.SETTLE_S', 0.001)
        patch.setattr('kingress.controller.REBIND_S', 0.05)
        patch.setattr('kingress.proxy.pool.IDLE_S', PATIENCE_S)
        thread.start()
        try:
            lab.call(lab.open(pki))
            lab.furnish()
            yield lab
        finally:
            lab.call(lab.close())
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            loop.close()


@pytest.fixture
def lab(shared_lab: Lab):
    yield shared_lab
    shared_lab.clear()
    crashes = shared_lab.crashes
    shared_lab.crashes = []
    assert not crashes


@pytest.fixture
def stored_earlier(monkeypatch):
    """Lets a test store objects that break the rules of their CRDs, as releases could that lacked those rules.

    The proxy's writes of their statuses are still validated.
    """
    monkeypatch.setattr(CustomStrategy, 'validate', lambda self, new, old: iter(()))


@pytest.fixture
def raw(lab: Lab):
    """The Service `raw`, whose backend the test plays. Calling the fixture accepts the next connection."""
    accepted = []

    def accept() -> socket.socket:
        accepted.append(listener.accept()[0])
        accepted[-1].settimeout(PATIENCE_S)
        return accepted[-1]

    with socket.create_server((PODS, 0)) as listener:
        listener.settimeout(PATIENCE_S)
        lab.service('raw', listener.getsockname()[1])
        yield accept
    for sock in accepted:
        sock.close()


class _GrpcEcho(grpc.GenericRpcHandler):
    """Every method echoes its stream of messages between the server's name and the metadata `tag`."""

    def __init__(self, name: str) -> None:
        self._name = name.encode()

    def service(self, handler_call_details):
        def echo(messages, context):
            context.set_trailing_metadata([('done', 'yes')])
            for message in messages:
                if message == b'fail':
                    context.abort(grpc.StatusCode.NOT_FOUND, 'no such thing')
                yield self._name + message + dict(context.invocation_metadata()).get('tag', '').encode()

        return grpc.stream_stream_rpc_method_handler(echo)


@pytest.fixture
def grpc_servers(lab: Lab):
    """The Services `g1` and `g2`."""
    with ThreadPoolExecutor(4) as threads:
        servers = {name: grpc.server(threads, [_GrpcEcho(name)]) for name in ('g1', 'g2')}
        for name, server in servers.items():
            lab.service(name, server.add_insecure_port(f'{PODS}:0'))
            server.start()
        yield servers
        for server in servers.values():
            server.stop(0).wait()
