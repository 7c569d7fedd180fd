"""Built-in objects yield to a chart or a manifest that brings the same ones, and return when those are deleted."""

import asyncio
from dataclasses import replace

import pytest

from kapi import addons, requestinfo
from kapi.server.helm import HelmClients
from kclient.errors import AlreadyExists, Invalid, NotFound
from kcontrol.controllers.gc.reconcile import CRDS
from kcontrol.kinds import STORAGECLASSES
from kcore.contracts.ingress import GROUP, INGRESSCLASSES, STREAMROUTES
from kcore.meta.gvk import CONFIGMAPS, Resource
from kcore.meta.objects import annotations_of, name_of, uid_of
from tests.support.kapi.addons import start_again
from tests.support.plane import run_virtually

APISERVICES = Resource('apiregistration.k8s.io', 'v1', 'apiservices', 'APIService', namespaced=False)
ROLES = Resource('rbac.authorization.k8s.io', 'v1', 'clusterroles', 'ClusterRole', namespaced=False)
TCPROUTES = STREAMROUTES[0]
METRICS = 'v1beta1.metrics.k8s.io'
READER = 'system:aggregated-metrics-reader'
DEFINITION = f'tcproutes.{GROUP}'
RELEASE = {'meta.helm.sh/release-name': 'r'}
OLD_ROUTES = {
    'group': GROUP,
    'scope': 'Namespaced',
    'names': {'kind': 'TCPRoute', 'plural': 'tcproutes'},
    'versions': [
        {
            'name': 'v1alpha2',
            'served': True,
            'storage': True,
            'schema': {'openAPIV3Schema': {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True}},
        }
    ],
}
SERVER = {'group': 'metrics.k8s.io', 'version': 'v1beta1', 'groupPriorityMinimum': 100, 'versionPriority': 100}
CHART = [
    (APISERVICES, METRICS, {'spec': SERVER | {'service': {'name': 'm', 'namespace': 'default', 'port': 443}}}),
    (ROLES, READER, {'rules': [{'verbs': ['get'], 'apiGroups': ['metrics.k8s.io'], 'resources': ['pods']}]}),
    (STORAGECLASSES, 'standard', {'provisioner': 'example.com/disks'}),
    (INGRESSCLASSES, 'kubeling', {'spec': {'controller': 'example.com/proxy'}}),
    (CRDS, DEFINITION, {'spec': OLD_ROUTES}),
]


def manifest(resource: Resource, name: str, content: dict, notes: dict) -> dict:
    meta = {'name': name, 'annotations': notes | {'api-approved.kubernetes.io': 'unapproved'}}
    return {'apiVersion': resource.api_version, 'kind': resource.kind, 'metadata': meta, **content}


def content_of(obj: dict) -> dict:
    meta = {key: obj['metadata'].get(key) for key in ('labels', 'annotations')}
    return obj | {'metadata': meta, 'status': None}


async def helm_3(plane, resource, obj):
    helm = plane.client('Helm/3.19.0')
    with pytest.raises(NotFound):
        await helm.get(resource, name_of(obj))
    await helm.create(resource, obj)


async def helm_4(plane, resource, obj):
    helm = plane.client('Helm/4.2.0')
    assert name_of(obj) not in map(name_of, (await helm.list(resource)).items)
    stored = await helm.patch(resource, name_of(obj), obj, kind='apply', field_manager='helm')
    assert addons.managers(stored) == {'helm'}
    assert uid_of(await helm.get(resource, name_of(obj))) == uid_of(stored)


async def kubectl_apply(plane, resource, obj):
    obj['metadata']['annotations']['kubectl.kubernetes.io/last-applied-configuration'] = '{}'
    await plane.admin.patch(resource, name_of(obj), obj)


async def server_side_apply(plane, resource, obj):
    await plane.admin.patch(resource, name_of(obj), obj, kind='apply', field_manager='kubectl')


def test_built_in_objects_yield_to_each_way_of_installing_and_return_with_the_users_data():
    async def stored(plane) -> list[dict]:
        return [await plane.admin.get(resource, name) for resource, name, _ in CHART]

    async def scenario(plane):
        await asyncio.sleep(1)
        built_in = await stored(plane)
        spec = {'rules': [{'backendRefs': [{'name': 'db', 'port': 5432}]}]}
        routes = [
            await plane.admin.create(TCPROUTES, {'metadata': {'name': 'a', 'namespace': 'default'}, 'spec': spec})
        ]
        for install in (helm_3, helm_4, kubectl_apply, server_side_apply):
            for resource, name, content in CHART:
                await install(
                    plane, resource, manifest(resource, name, content, RELEASE if 'helm' in install.__name__ else {})
                )
            meta = {'name': f'b{len(routes)}', 'namespace': 'default'}
            routes.append(
                await plane.admin.create(replace(TCPROUTES, version='v1alpha2'), {'metadata': meta, 'spec': spec})
            )
            theirs = await stored(plane)
            assert theirs[2]['provisioner'] == 'example.com/disks'
            if install is helm_3:
                await start_again(plane)
                assert [*map(content_of, await stored(plane))] == [*map(content_of, theirs)]
            for resource, name, _ in CHART:
                await plane.admin.delete(resource, name)
            await asyncio.sleep(1)
            returned = await stored(plane)
            assert [*map(content_of, returned)] == [*map(content_of, built_in)], install.__name__
            assert all(map(addons.is_untouched, returned))
            assert {*map(uid_of, returned)}.isdisjoint(map(uid_of, theirs))
            assert [*map(uid_of, (await plane.admin.list(TCPROUTES)).items)] == [*map(uid_of, routes)]

    run_virtually(scenario, addons=True)


def test_an_edited_or_deleted_built_in_object_stays_so_and_other_objects_never_yield():
    async def scenario(plane):
        helm = plane.client('Helm/3.19.0')
        admin = plane.admin
        with pytest.raises(NotFound):  # Helm 3 uninstalls all that a failed release has named
            await helm.delete(CRDS, DEFINITION)
        assert await admin.get(CRDS, DEFINITION)
        assert await helm.get(ROLES, 'view')

        with pytest.raises(Invalid):
            await admin.patch(STORAGECLASSES, 'standard', {'provisioner': 'example.com/disks'})
        await admin.patch(STORAGECLASSES, 'standard', {'metadata': {'labels': {'mine': 'yes'}}})
        assert await helm.get(STORAGECLASSES, 'standard')
        with pytest.raises(AlreadyExists):
            await helm.create(STORAGECLASSES, manifest(*CHART[2], RELEASE))
        await admin.delete(STORAGECLASSES, 'standard')
        await admin.create(STORAGECLASSES, manifest(*CHART[2], RELEASE))
        await admin.delete(STORAGECLASSES, 'standard')
        assert not (await admin.list(STORAGECLASSES)).items

        forged = {'metadata': {'name': 'x', 'namespace': 'default'}}
        await admin.create(CONFIGMAPS, forged, field_manager=addons.ADDON_MANAGER)
        with pytest.raises(AlreadyExists):
            await admin.create(CONFIGMAPS, forged)

        await helm.create(INGRESSCLASSES, manifest(*CHART[3], RELEASE))
        default = {'ingressclass.kubernetes.io/is-default-class': 'true'}
        await admin.create(INGRESSCLASSES, manifest(INGRESSCLASSES, 'other', CHART[3][2], default))
        await helm.delete(INGRESSCLASSES, 'kubeling')
        assert not annotations_of(await admin.get(INGRESSCLASSES, 'kubeling'))

    run_virtually(scenario, addons=True)


def test_an_upgrade_names_the_release_of_gateway_api():
    async def scenario(plane):
        await asyncio.sleep(1)
        note = f'{GROUP}/bundle-version'
        await plane.admin.patch(CRDS, DEFINITION, {'metadata': {'annotations': {note: None}}})
        await start_again(plane)
        assert annotations_of(await plane.admin.get(CRDS, DEFINITION))[note] == 'v1.6.1'

    run_virtually(scenario, addons=True)


def test_the_lookup_of_a_template_sees_built_in_objects_and_the_check_of_ownership_does_not():
    clients = HelmClients()
    service = '/api/v1/namespaces/kube-system/services/kube-dns'
    requests = [
        ('a', '/api/v1', False),
        ('b', service, True),
        ('a', service, False),
        ('a', service, True),
        ('a', '/apis/storage.k8s.io/v1', False),
        ('a', '/apis/storage.k8s.io/v1/storageclasses', False),
        ('a', '/openapi/v3', False),
        ('a', service, True),
    ]
    assert [(peer, path, clients.hides(peer, requestinfo.of('GET', path))) for peer, path, _ in requests] == requests
