"""A pytest plugin that keeps parallel workers from sharing ports and files.

Each worker has a home directory and a working directory of its own, so no test meets the `.kubeling` of the checkout.
As root it also has a network namespace with no link but loopback.
An ordinary user's workers stay in the machine's network, because a user namespace would change what the tests of
containers observe. `tests/support/ports.py` shares the ports out among them.
"""

import contextlib
import socket
import sys
from collections.abc import Iterator

import pytest

from knode.network.netns import links
from knode.network.netns.netlink import Netlink
from knode.node.linux import kernel

OUTER_ADDRESS = '198.51.100.1'
"""The address from which pods reach the programs of a worker's namespace."""


def pytest_configure(config: pytest.Config) -> None:
    if not hasattr(config, 'workerinput') or sys.platform != 'linux':
        return
    try:
        kernel.unshare(kernel.CLONE_NEWNET)
    except PermissionError:
        return
    with contextlib.closing(Netlink.open(socket.NETLINK_ROUTE)) as routing:
        routing.ask(links.set_link_up(links.LOOPBACK), links.add_address(links.LOOPBACK, OUTER_ADDRESS))


@pytest.fixture(scope='session', autouse=True)
def _own_directories(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv('HOME', str(tmp_path_factory.mktemp('worker-home')))
        patch.chdir(tmp_path_factory.mktemp('worker-directory'))
        for name in ('XDG_CACHE_HOME', 'XDG_CONFIG_HOME', 'XDG_DATA_HOME', 'KUBECONFIG', 'KNODE_PULL_CACHE'):
            patch.delenv(name, raising=False)
        yield
