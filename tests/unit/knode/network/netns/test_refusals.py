"""Why a machine gets no private network, and what its kernel tells of a connection that does not exist."""

import errno

import pytest

from knode.network.netns.owners import socket_of
from knode.network.netns.trial import private_network_refusal
from knode.node.linux import userns
from knode.node.linux.userns import UserIdMode
from tests.support.ports import free_ports


@pytest.mark.parametrize(
    ('best', 'refusal'),
    [
        (None, 'the kernel gives this user no user namespace'),
        (UserIdMode.RANGE, f'[Errno 1] no namespace for {UserIdMode.SINGLE}'),
        (UserIdMode.ROOT, f'[Errno 1] no namespace for {UserIdMode.ROOT}'),
    ],
)
def test_the_trial_asks_for_one_id_unless_it_is_root_and_tells_why_it_has_failed(monkeypatch, best, refusal):
    def refuse(ids):
        raise OSError(errno.EPERM, f'no namespace for {ids}')

    monkeypatch.setattr(userns, 'best_user_id_mode', lambda: best)
    monkeypatch.setattr(userns, 'enter', refuse)
    assert private_network_refusal() == refusal


def test_a_connection_that_does_not_exist_has_no_owner():
    local, remote = free_ports(2)
    assert socket_of(('127.0.0.1', local), ('127.0.0.1', remote)) is None
