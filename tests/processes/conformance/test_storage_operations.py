"""The conformance test that takes a StorageVersionMigration through every verb."""

import pytest

from kcore.meta.gvk import STORAGEVERSIONMIGRATIONS
from tests.support.conformance.crud import crud

conformance = pytest.mark.conformance


@conformance('StorageVersionMigration CRUD Tests storagemigration.k8s.io/v1 StorageVersionMigration')
async def test_a_storage_version_migration_supports_every_verb(api):
    """The steps are upstream's. Its inputs were not at hand."""
    initial = {'spec': {'resource': {'group': 'example.com', 'resource': 'sites'}}}
    status = {'status': {'resourceVersion': '7'}}
    await crud(
        api,
        STORAGEVERSIONMIGRATIONS,
        initial,
        {'metadata': {'annotations': {'updated': 'true'}}},
        status=status,
        status_patches={'merge-patch': status, 'apply-patch': status},
    )
