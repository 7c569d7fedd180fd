"""Runs tests on both ways by which a gRPC server reads the request of a unary call."""

import pytest

from kcore.network.grpc.server import GrpcConnection


@pytest.fixture(params=['quick', 'buffered'])
def grpc_path(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """With `buffered`, even a request that arrives whole goes through the stream and the call's buffer."""
    if request.param == 'buffered':
        monkeypatch.delattr(GrpcConnection, '_read_body')
