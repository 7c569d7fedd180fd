"""An extension API server, as upstream has a sample one: behind a Service, over mutual TLS, with its own storage."""

import base64
import ssl
import uuid
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import orjson
import pytest
from aiohttp import web

from kapi.loops.trust import publish
from kcore import tasks
from kcore.meta.objects import Obj

conformance = pytest.mark.conformance
GROUP = 'orchard.example.com'
VERSION = 'v1alpha1'
NAME = 'v1alpha1.orchard.example.com'
BASE = f'/apis/{GROUP}/{VERSION}'
PEARS = f'{BASE}/namespaces/default/pears'
APISERVICES = '/apis/apiregistration.k8s.io/v1/apiservices'
VERBS = ['create', 'delete', 'deletecollection', 'get', 'list', 'update']


class Orchard:
    """A sample extension API server. It serves Pears from memory, and only to the front proxy."""

    def __init__(self, user_header: str) -> None:
        self._user_header = user_header
        self._pears: dict[str, Obj] = {}
        self._version = 0
        self.callers: set[str] = set()

    async def __call__(self, request: web.BaseRequest) -> web.Response:
        user = request.headers.get(self._user_header)
        if not user:
            return _status(401, 'Unauthorized', 'Unauthorized')
        self.callers.add(user)
        if request.path == BASE:
            resource = {'name': 'pears', 'singularName': 'pear', 'namespaced': True, 'kind': 'Pear'}
            listed = {'kind': 'APIResourceList', 'apiVersion': 'v1', 'groupVersion': f'{GROUP}/{VERSION}'}
            return _json({**listed, 'resources': [{**resource, 'verbs': VERBS}]})
        if request.path.startswith(PEARS):
            return await self._pear(request, request.path.removeprefix(PEARS).strip('/'))
        return _status(404, 'NotFound', 'the server could not find the requested resource')

    async def _pear(self, request: web.BaseRequest, name: str) -> web.Response:
        if name and request.method != 'POST' and name not in self._pears:
            return _status(404, 'NotFound', f'pears.{GROUP} "{name}" not found', {'name': name, 'kind': 'pears'})
        match request.method, bool(name):
            case 'GET', True:
                return _json(self._pears[name])
            case 'GET', False:
                meta = {'resourceVersion': str(self._version)}
                kind = {'kind': 'PearList', 'apiVersion': f'{GROUP}/{VERSION}', 'metadata': meta}
                return _json({**kind, 'items': list(self._pears.values())})
            case 'POST', False:
                return _json(self._store(orjson.loads(await request.read())), 201)
            case 'PUT', True:
                return _json(self._store(orjson.loads(await request.read())))
            case 'DELETE', True:
                self._pears.pop(name)
                return _json({'kind': 'Status', 'apiVersion': 'v1', 'status': 'Success'})
            case 'DELETE', False:
                self._pears.clear()
                return _json({'kind': 'Status', 'apiVersion': 'v1', 'status': 'Success'})
        return _status(405, 'MethodNotAllowed', 'the server does not allow this method on the requested resource')

    def _store(self, obj: Obj) -> Obj:
        self._version += 1
        set_by_server = {'namespace': 'default', 'resourceVersion': str(self._version)}
        made = {**obj, 'metadata': {'uid': str(uuid.uuid4()), **obj['metadata'], **set_by_server}}
        self._pears[obj['metadata']['name']] = made
        return made


def _json(obj: Obj, status: int = 200) -> web.Response:
    return web.Response(body=orjson.dumps(obj), content_type='application/json', status=status)


def _status(code: int, reason: str, message: str, details: Obj | None = None) -> web.Response:
    body = {'kind': 'Status', 'apiVersion': 'v1', 'status': 'Failure', 'reason': reason, 'message': message}
    return _json({**body, 'code': code, 'details': details or {}}, code)


@pytest.fixture
async def world(serve: Any, authority: Any) -> AsyncIterator[SimpleNamespace]:
    cert, key = authority.issue('front-proxy', 'front-proxy-client')
    async with serve(proxy_client_cert_file=cert, proxy_client_key_file=key) as running:
        await publish(running.server.own, running.config, running.server.env.disk)
        task = tasks.start_detached('apiservices', running.server.background()['apiservices']())
        yield running
        await tasks.stop(task)


@pytest.fixture
async def orchard(api: Any, authority: Any) -> AsyncIterator[SimpleNamespace]:
    """The extension server. Like any other, it reads which authorities to trust from the API that it extends."""
    maps = '/api/v1/namespaces/kube-system/configmaps'
    async with api.watch(
        f'{maps}?watch=true&fieldSelector=metadata.name%3Dextension-apiserver-authentication'
    ) as event:
        trust = (await event())['object']['data']
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cadata=trust['requestheader-client-ca-file'])
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.load_cert_chain(*authority.issue('orchard', 'orchard', host='orchard-api.default.svc'))
    [header] = orjson.loads(trust['requestheader-username-headers'])
    server = Orchard(header)
    runner = web.ServerRunner(web.Server(server))
    await runner.setup()
    await web.TCPSite(runner, '127.1.0.1', 0, ssl_context=tls).start()
    ca = base64.b64encode((authority.directory / 'ca.crt').read_bytes()).decode()
    yield SimpleNamespace(server=server, port=runner.addresses[0][1], ca=ca)
    await runner.cleanup()


async def register(api: Any, orchard: SimpleNamespace) -> None:
    """Create the Service, its endpoints and the APIService, and wait until that is available."""
    meta = {'name': 'orchard-api', 'namespace': 'default'}
    ports = [{'port': 6553, 'protocol': 'TCP', 'targetPort': orchard.port}]
    subsets = [{'addresses': [{'ip': '127.1.0.1'}], 'ports': [{'port': orchard.port}]}]
    assert (
        await api.post('/api/v1/namespaces/default/services', {'metadata': meta, 'spec': {'ports': ports}})
    ).status == 201
    await api.post('/api/v1/namespaces/default/endpoints', {'metadata': meta, 'subsets': subsets})
    spec = {
        'group': GROUP,
        'version': VERSION,
        'groupPriorityMinimum': 1500,
        'versionPriority': 30,
        'caBundle': orchard.ca,
        'service': {**meta, 'port': 6553},
    }
    made = await api.post(APISERVICES, {'metadata': {'name': NAME, 'labels': {'sample': 'yes'}}, 'spec': spec})
    assert made.status == 201, made.text
    async with api.watch(f'{APISERVICES}?watch=true&resourceVersion=0&fieldSelector=metadata.name={NAME}') as event:
        while not _available((await event())['object']):
            continue


def _available(service: Obj) -> bool:
    conditions = (service.get('status') or {}).get('conditions') or ()
    return any(c['type'] == 'Available' and c['status'] == 'True' for c in conditions)


@conformance('Aggregator Should be able to support the 1.17 Sample API Server using the current Aggregator')
async def test_an_extension_server_is_part_of_the_api(api, orchard, kubectl):
    await register(api, orchard)
    found = await api.get(BASE)
    assert [r['name'] for r in found.json['resources']] == ['pears']
    pear = {'apiVersion': f'{GROUP}/{VERSION}', 'kind': 'Pear', 'metadata': {'name': 'bosc'}}
    assert (await api.post(PEARS, pear)).status == 201
    assert [i['metadata']['name'] for i in (await api.get(PEARS)).json['items']] == ['bosc']
    assert 'bosc' in await kubectl('get', 'pears')
    assert await kubectl('get', 'pear/bosc', '-o', 'jsonpath={.kind}') == 'Pear'
    assert 'deleted' in await kubectl('delete', 'pear', 'bosc')
    assert (await api.get(PEARS)).json['items'] == []
    for name in ('a', 'b'):
        await api.post(PEARS, {**pear, 'metadata': {'name': name}})
    assert (await api.delete(PEARS)).status == 200
    assert 'No resources found' in await kubectl('get', 'pears')
    missing = await api.get(f'{PEARS}/a')
    assert (missing.status, missing.json['message']) == (404, f'pears.{GROUP} "a" not found')
    assert 'admin' in orchard.server.callers


@conformance('Aggregator Should be able to support the 1.17 Sample API Server using the current Aggregator')
async def test_an_api_service_and_its_status_can_be_read_and_changed(api, orchard):
    await register(api, orchard)
    status = f'{APISERVICES}/{NAME}/status'
    found = (await api.get(status)).json
    assert _available(found)
    patch = [
        {
            'op': 'add',
            'path': '/status/conditions/-',
            'value': {
                'type': 'Pruned',
                'status': 'True',
                'reason': 'Inspected',
                'message': 'the trees are fine',
                'lastTransitionTime': '2026-01-01T00:00:00Z',
            },
        }
    ]
    patched = await api.patch(status, patch, 'json-patch')
    assert 'Pruned' in {c['type'] for c in patched.json['status']['conditions']}
    listed = await api.get(f'{APISERVICES}?labelSelector=sample%3Dyes')
    assert [i['metadata']['name'] for i in listed.json['items']] == [NAME]
    relabelled = await api.patch(f'{APISERVICES}/{NAME}', {'metadata': {'labels': {'patched': 'yes'}}})
    replaced = {**relabelled.json, 'spec': {**relabelled.json['spec'], 'versionPriority': 31}}
    assert (await api.put(f'{APISERVICES}/{NAME}', replaced)).json['spec']['versionPriority'] == 31
    assert (await api.delete(f'{APISERVICES}?labelSelector=patched%3Dyes')).status == 200
    assert (await api.get(BASE)).status == 404
