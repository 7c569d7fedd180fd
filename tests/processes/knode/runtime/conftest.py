"""A pod of a node with one user id, or with the `ids` that a test names."""

import pytest

from knode.node.linux.userns import UserIdMode
from tests.support.knode.runtime.one_id import Pod, driver_with, image_layer


@pytest.fixture
def ids():
    return UserIdMode.SINGLE


@pytest.fixture
async def pod_later(ids, tmp_path):
    """Opens the test's pod, which starts its zygote."""
    made = Pod(driver_with(ids), tmp_path / 'pod', image_layer(tmp_path / 'layer', ids))
    yield made.open
    await made.driver.remove(made.handle)
    await made.driver.close()


@pytest.fixture
async def pod(pod_later):
    return await pod_later()
