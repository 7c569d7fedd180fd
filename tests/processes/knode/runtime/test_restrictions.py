"""The limits and the seccomp profile that a container's process takes before its exec."""

import os
import resource

import pytest

from knode.runtime.shim import child, identity
from knode.runtime.shim.seccomp_profile import SYS_ADMIN
from knode.runtime.shim.users import Users
from tests.support.tracer.running import Fork, outcome


@pytest.mark.parametrize(
    ('asked', 'given'), [((100, 200), (100, 200)), ((100, 900), (100, 500)), ((800, 900), (500, 500))]
)
def test_a_container_gets_no_higher_limit_than_its_node_has(asked, given):
    def run():
        resource.setrlimit(resource.RLIMIT_NOFILE, (500, 500))
        child._limit({'rlimits': {'RLIMIT_NOFILE': asked}})
        return resource.getrlimit(resource.RLIMIT_NOFILE)

    assert Fork(run).result() == given


@pytest.mark.needs('root', 'userns')
@pytest.mark.parametrize(('capabilities', 'answer'), [([], 'EPERM'), ([SYS_ADMIN], 'EBADF')])
def test_the_default_profile_lets_setns_reach_the_kernel_only_with_its_capability(capabilities, answer):
    def run():
        closed = os.open('/', os.O_RDONLY)
        os.close(closed)
        identity.take({'seccomp': True, 'capabilities': capabilities}, Users())
        return outcome(os.setns, closed)

    assert Fork(run).result() == answer
