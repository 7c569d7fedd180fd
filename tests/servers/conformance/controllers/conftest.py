"""What conformance tests of controllers share: the real API server and a pretended node agent, in virtual time."""
# ruff: noqa: F401, F811 — fixtures are imported and are parameters

import pytest

from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, deleting, name_of
from tests.support.controllers import admin, agent, background, controllers, exists, plane, until


@pytest.fixture
def field(admin):
    """Ask whether a status field has a value."""

    def ask(resource, path: str, wanted: object, name: str = 'web'):
        async def same() -> bool:
            found = await admin.get(resource, name, 'default')
            for part in path.split('.'):
                found = (found or {}).get(part)
            return found == wanted

        return same

    return ask


@pytest.fixture
def count(admin):
    def ask(resource, wanted: int):
        async def same() -> bool:
            found = (await admin.list(resource, 'default')).items
            return sum(not deleting(o) for o in found) == wanted

        return same

    return ask


@pytest.fixture
def pods(admin):
    """The pods of the workloads that are not going away, by name."""

    async def ask(**labels: str) -> list[Obj]:
        selector = ','.join(f'{k}={v}' for k, v in ({'app': 'web'} | labels).items())
        found = (await admin.list(PODS, 'default', label_selector=selector)).items
        return sorted((p for p in found if not deleting(p)), key=name_of)

    return ask
