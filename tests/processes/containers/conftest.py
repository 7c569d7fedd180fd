"""The fixtures of the tests in this folder."""

from tests.support.clusters import port_bases
from tests.support.containers.fixtures import (
    default_machine,
    default_pods,
    machine,
    pods,
    private_machine,
    private_pods,
    user,
)

__all__ = [
    'default_machine',
    'default_pods',
    'machine',
    'pods',
    'port_bases',
    'private_machine',
    'private_pods',
    'user',
]
