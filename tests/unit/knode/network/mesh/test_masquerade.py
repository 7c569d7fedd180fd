"""The agent of another machine learns that a client must not be seen."""

import pytest

from knode.network.mesh.frames import Open
from knode.network.netns.aliases import Masqueraded


@pytest.mark.parametrize('kind', [str, Masqueraded])
@pytest.mark.parametrize('client', ['1.0.0.1', '100::1'])
def test_a_request_keeps_the_kind_of_its_client(client, kind):
    request = Open(False, ('10.0.0.2', 80), kind(client))
    decoded = Open.decode(request.encode())
    assert (decoded, type(decoded.client)) == (request, kind)
