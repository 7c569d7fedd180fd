"""The fixtures of the tests in this folder."""

from pathlib import Path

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
from tests.support.containers.traced import EXCEPTIONS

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


def _fits_its_sandbox(item):
    if item.path.parent != Path(__file__).parent or 'user' not in item.fixturenames:
        return True
    if item.callspec.params['user'] != 'traced':
        return item.path.name != 'test_tracing.py'
    return not any(item.path.name in names or item.originalname in names for names in EXCEPTIONS.values())


def pytest_collection_modifyitems(items):
    items[:] = filter(_fits_its_sandbox, items)
