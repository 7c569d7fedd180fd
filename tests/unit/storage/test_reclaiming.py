"""A node carries out an order to delete or recycle files only while the API still justifies it."""

from types import SimpleNamespace

import pytest

from kclient.errors import ApiError, NotFound, Unavailable, failure
from kcore.contracts.localvolumes import LOCALVOLUMES, recycling_prefix
from kcore.meta.gvk import PERSISTENTVOLUMES
from knode.localvolumes.reclaiming import objection_of_api


def volume(policy, phase, *, is_deleted=False):
    meta = {'name': 'v', 'uid': 'v1'} | ({'deletionTimestamp': '2026-01-01T00:00:00Z'} if is_deleted else {})
    spec = {'persistentVolumeReclaimPolicy': policy, 'claimRef': {'uid': 'c1'}}
    return {'metadata': meta, 'spec': spec, 'status': {'phase': phase}}


def answering(answers):
    """A client that has one object, or one error, for each resource."""

    async def get(r, *_):
        if isinstance(answers[r], ApiError):
            raise answers[r]
        return answers[r]

    return SimpleNamespace(get=get)


DELETE = {'metadata': {'name': 'v'}, 'spec': {'deleted': True}}
WITHDRAWN = {'metadata': {'name': 'v'}, 'spec': {}}
RECYCLE = {'metadata': {'name': recycling_prefix(volume('Recycle', 'Released')) + 'store'}, 'spec': {'owner': 'v'}}
GONE = NotFound(failure(404, 'NotFound', 'no such volume') | {'details': {'name': 'v'}})


@pytest.mark.parametrize(
    ('order', 'order_now', 'volume_now', 'goes_ahead'),
    [
        (DELETE, DELETE, volume('Delete', 'Released', is_deleted=True), True),
        (DELETE, DELETE, volume('Delete', 'Released'), False),
        (DELETE, DELETE, volume('Delete', 'Bound', is_deleted=True), False),
        (DELETE, DELETE, GONE, True),
        (DELETE, WITHDRAWN, GONE, False),
        (RECYCLE, RECYCLE, volume('Recycle', 'Released'), True),
        (RECYCLE, RECYCLE, volume('Recycle', 'Bound'), False),
        (RECYCLE, RECYCLE, GONE, False),
    ],
)
async def test_an_order_holds_only_for_a_volume_that_is_still_to_lose_its_files(
    order, order_now, volume_now, goes_ahead
):
    objection = await objection_of_api(answering({LOCALVOLUMES: order_now, PERSISTENTVOLUMES: volume_now}), order)
    assert (objection == '') == goes_ahead, objection


@pytest.mark.parametrize(
    'error',
    [Unavailable(failure(503, 'ServiceUnavailable', 'down')), NotFound(failure(404, 'NotFound', 'no such kind'))],
)
async def test_a_failed_read_does_not_pass_for_a_volume_that_is_gone(error):
    with pytest.raises(type(error)):
        await objection_of_api(answering({LOCALVOLUMES: DELETE, PERSISTENTVOLUMES: error}), DELETE)
