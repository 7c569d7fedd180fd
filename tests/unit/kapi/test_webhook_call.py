"""The limit of the values in a webhook's response."""

import pytest

from kapi.backends import Backend
from kapi.schemas.sizes import VALUES_MAX
from kapi.webhook_call import NoResponse, post_review
from kcore.network.calls import Reply


class Responding:
    """A transport whose webhook responds with JSON of so many values."""

    def __init__(self, values):
        self.body = b'[0' + b',0' * (values - 2) + b']'

    async def send(self, *_, **__):
        return Reply(200, {}, self.body)


async def test_a_response_may_have_the_values_of_an_object_beside_twice_those_of_the_review():
    async def post(transport):
        backend = Backend('https://127.0.0.1')
        return await post_review(transport, backend, {'request': [0, 0, 0]}, timeout_s=600, bytes_max=2**20)

    limit = VALUES_MAX + 2 * 5
    largest = Responding(limit)
    assert await post(largest) == largest.body
    with pytest.raises(NoResponse, match=f'^the response has more than the limit of {limit} values$'):
        await post(Responding(limit + 1))
