"""Add-ons are installed once and then belong to the user; controllers cope with definitions that come and go."""

import asyncio
from pathlib import Path

import pytest

from kapi import addons
from kapi.loops.addons import AddonInstaller
from kapi.registry.own import OwnWrites
from kcontrol.config import ControlConfig
from kcontrol.controller import controller
from kcontrol.controllers.gc import reconcile as gc
from kcontrol.kinds import STORAGECLASSES
from kcontrol.runner import Runner
from kcore.meta.gvk import SERVICEACCOUNTS, Resource
from tests.support.plane import run_virtually

TOYS = Resource('example.com', 'v1', 'toys', 'Toy', namespaced=False, optional=True)
MARK = 'storageclass.kubernetes.io/is-default-class'
DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: toys.example.com}
spec:
  group: example.com
  scope: Cluster
  names: {plural: toys, kind: Toy}
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {size: {type: integer}}}}}
"""  # noqa: E501
CLASS = f"""
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {{name: ours, annotations: {{{MARK}: 'true', kubeling.dev/default-in-new-clusters-only: 'true'}}}}
provisioner: example.com/toys
"""


def toys(size: int, *names: str) -> str:
    one = '---\n{{apiVersion: example.com/v1, kind: Toy, metadata: {{name: {}}}, size: {}}}\n'
    return DEFINITION + ''.join(one.format(name, size) for name in names)


@pytest.fixture
def play(monkeypatch):
    """Runs `scenario(plane, start)`. `start(manifest)` does what a starting API server does with this add-on."""
    monkeypatch.setattr(addons, 'names', list)

    async def given(plane, scenario):
        async def start(manifest: str) -> None:
            monkeypatch.setattr(addons, 'manifest', lambda _: manifest.encode())
            own = OwnWrites(plane.server.registry, plane.env.clock, addons.ADDON_MANAGER)
            plane.start(AddonInstaller(own, plane.server.catalog, plane.server.custom, ['toys']).run())
            await asyncio.sleep(1)

        await scenario(plane, start)

    return lambda scenario: run_virtually(lambda plane: given(plane, scenario), addons=True)


def test_an_upgrade_changes_only_objects_that_the_user_left_alone(play):
    async def scenario(plane, start):
        await start(toys(1, 'untouched', 'changed', 'applied', 'deleted'))
        await plane.admin.patch(TOYS, 'changed', {'size': 7})
        await plane.admin.delete(TOYS, 'deleted')
        applied = {'apiVersion': TOYS.api_version, 'kind': 'Toy', 'metadata': {'name': 'applied'}, 'size': 8}
        await plane.admin.patch(TOYS, 'applied', applied, kind='apply', field_manager='user')
        await start(toys(2, 'untouched', 'changed', 'applied', 'deleted', 'new'))
        sizes = {toy['metadata']['name']: toy['size'] for toy in (await plane.admin.list(TOYS)).items}
        assert sizes == {'untouched': 2, 'changed': 7, 'applied': 8, 'new': 2}

    play(scenario)


def test_a_generated_definition_with_an_empty_status_is_applied_over_the_built_in_one_without_conflict(play):
    async def scenario(plane, start):
        await start(DEFINITION)
        theirs = addons.objects('toys')[0] | {'status': {'acceptedNames': {'kind': '', 'plural': ''}}}
        theirs['spec']['versions'][0]['subresources'] = {'status': {}}
        stored = await plane.admin.patch(gc.CRDS, 'toys.example.com', theirs, kind='apply', field_manager='user')
        assert stored['spec']['versions'] == theirs['spec']['versions']
        assert stored['status']['acceptedNames']['kind'] == 'Toy'

    play(scenario)


@pytest.mark.parametrize(
    'before',
    [
        None,
        (SERVICEACCOUNTS, {'metadata': {'name': 'default', 'namespace': 'default'}}),
        (STORAGECLASSES, {'metadata': {'name': 'theirs', 'annotations': {MARK: 'true'}}, 'provisioner': 'x'}),
    ],
)
def test_an_add_on_class_is_the_default_only_in_a_new_cluster_without_a_default(play, before):
    async def scenario(plane, start):
        if before:
            await plane.admin.create(*before)
        await start(CLASS)
        notes = (await plane.admin.get(STORAGECLASSES, 'ours'))['metadata'].get('annotations')
        assert notes == (None if before else {MARK: 'true'})

    play(scenario)


def test_a_controller_follows_a_definition_that_comes_goes_and_returns(play):
    seen = {}

    @controller('toys', primary=TOYS)
    async def reconcile(c, key):
        seen[key] = c.get(TOYS, key) is not None

    async def scenario(plane, start):
        config = ControlConfig(kubeconfig=Path('/unused'), identity='test')
        plane.start(Runner(plane.admin, plane.env, config, [reconcile, gc.run]).run())
        await asyncio.sleep(10)
        await start(toys(1, 'first'))
        await asyncio.sleep(10)
        assert seen == {'first': True}
        await plane.admin.delete(gc.CRDS, 'toys.example.com')
        await asyncio.sleep(10)
        await plane.admin.create(gc.CRDS, addons.objects('toys')[0])
        await start(toys(1, 'second'))
        await asyncio.sleep(10)
        assert seen == {'first': False, 'second': True}

    play(scenario)
