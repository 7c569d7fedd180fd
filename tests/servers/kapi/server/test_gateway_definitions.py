"""The built-in definitions of Gateway API refuse what the specification forbids, and spare what is stored already."""

import asyncio
from functools import cache

import pytest
import yaml

from kapi import addons
from kapi.crd.conversion import Renaming
from kapi.crd.definition import build
from kclient.errors import Invalid
from kcore.contracts.ingress import GATEWAYCLASSES, GROUP, HTTPROUTES
from tests.support.kapi.addons import start_again
from tests.support.plane import run_virtually

FILTER = 'rules: [{filters: [@]}]'
LISTENER = 'gatewayClassName: c, listeners: [{name: a, port: 1, @}]'
GATEWAY = 'gatewayClassName: c, listeners: [{name: a, port: 1, protocol: TCP}], @'
POLICY = "targetRefs: [{group: '', kind: Service, name: a}], validation: {hostname: a, @}"
STREAM = 'rules: [{backendRefs: [{name: a, port: 1}]}]'
REWRITE = '{type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /}}}'
REDIRECT = '{type: RequestRedirect, requestRedirect: {}}'
MIRROR = '{type: RequestMirror, requestMirror: {backendRef: {name: a, port: 1}}}'
MODIFIER = '{type: RequestHeaderModifier, requestHeaderModifier: {}}'
MIRRORING = 'rules: [{filters: [{type: RequestMirror, requestMirror: {backendRef: {name: a, port: 1}, @}}]}]'
BACKEND_REWRITE = f'rules: [{{backendRefs: [{{name: a, port: 1, filters: [{REWRITE}]}}], matches: [@]}}]'
LISTENER_SET = 'parentRef: {name: a}, listeners: [{name: a, port: 1, protocol: TCP}, {name: b, port: 1, protocol: @}]'
ALT_NAME = POLICY.replace('@', 'wellKnownCACertificates: System, subjectAltNames: [{type: URI, @}]')
TARGETS = (
    "targetRefs: [{group: '', kind: A, name: a}, {group: '', kind: A, @}], "
    'validation: {hostname: a, wellKnownCACertificates: System}'
)
HALF = '{matches: [' + '{}, ' * 64 + ']}'
# A kind, a spec with the placeholder `@`, and a valid and an invalid text for it.
CASES = [
    ('GatewayClass', 'controllerName: @', 'a.test/b', 'b'),
    ('Gateway', LISTENER, 'protocol: HTTPS, tls: {options: {a: b}}', 'protocol: HTTP, tls: {options: {a: b}}'),
    ('Gateway', LISTENER, 'protocol: TLS, tls: {mode: Passthrough}', 'protocol: HTTPS, tls: {mode: Passthrough}'),
    ('Gateway', LISTENER, 'protocol: HTTPS', 'protocol: TLS'),
    ('Gateway', LISTENER, 'protocol: TLS, tls: {certificateRefs: [{name: a}]}', 'protocol: TLS, tls: {}'),
    ('Gateway', LISTENER, 'protocol: HTTP, hostname: a', 'protocol: UDP, hostname: a'),
    ('Gateway', LISTENER, 'protocol: HTTP, hostname: a.b', 'protocol: HTTP, hostname: a..b'),
    ('Gateway', GATEWAY, "addresses: [{value: '::1'}]", 'addresses: [{value: a.test}]'),
    ('Gateway', GATEWAY, 'addresses: [{}, {}]', "addresses: [{value: '::1'}, {value: '::1'}]"),
    ('Gateway', GATEWAY, 'addresses: [{type: Hostname, value: a}]', 'addresses: [{type: Hostname, value: A}]'),
    ('Gateway', GATEWAY, 'infrastructure: {labels: {a.test/b: c}}', 'infrastructure: {labels: {a/b/c: d}}'),
    ('ListenerSet', LISTENER_SET, 'UDP', 'TCP'),
    ('HTTPRoute', 'parentRefs: [{name: a, sectionName: b}, {name: a, @}]', 'sectionName: c', 'sectionName: b'),
    ('HTTPRoute', 'parentRefs: [{name: a, sectionName: b}, {name: a, @}]', 'namespace: c', 'port: 1'),
    ('HTTPRoute', 'rules: [{backendRefs: [{name: a, @}]}]', 'kind: Bucket', 'weight: 1'),
    ('HTTPRoute', 'rules: [{matches: [{path: {value: "@"}}]}]', '/a%20b', 'a'),
    ('HTTPRoute', 'rules: [{matches: [{path: {value: "@"}}]}]', '/..a/', '/a/..'),
    ('HTTPRoute', 'rules: [{matches: [{path: {type: @, value: "/a|b"}}]}]', 'RegularExpression', 'Exact'),
    ('HTTPRoute', 'rules: [{matches: [{headers: [{name: a, value: b}, {name: @, value: b}]}]}]', 'b', 'a'),
    ('HTTPRoute', 'rules: [{timeouts: {request: @, backendRequest: 2s}}]', '0s', '1s'),
    ('HTTPRoute', f'rules: [{HALF}, {HALF}, @]', '{matches: []}', '{}'),
    ('HTTPRoute', f'rules: [{{filters: [{REDIRECT}], backendRefs: [@]}}]', '', '{name: a, port: 1}'),
    ('HTTPRoute', f'rules: [{{filters: [{REWRITE}], matches: [@]}}]', '{}', '{}, {}'),
    ('HTTPRoute', BACKEND_REWRITE, '{}', '{path: {type: Exact}}'),
    ('HTTPRoute', FILTER, f'{MIRROR}, {MIRROR}', f'{MODIFIER}, {MODIFIER}'),
    ('HTTPRoute', FILTER, f'{MODIFIER}, {REWRITE}', f'{REDIRECT}, {REWRITE}'),
    ('HTTPRoute', FILTER, '{type: CORS, cors: {}}', '{type: CORS}'),
    ('HTTPRoute', FILTER.replace('@', '{type: CORS, cors: {allowMethods: [@]}}'), "'*'", "'*', GET"),
    ('HTTPRoute', FILTER, REWRITE, REWRITE.replace('ReplacePrefixMatch', 'ReplaceFullPath')),
    ('GRPCRoute', FILTER, MODIFIER, '{type: RequestMirror, requestHeaderModifier: {}}'),
    ('GRPCRoute', MIRRORING, 'fraction: {numerator: 100}', 'fraction: {numerator: 101}'),
    ('GRPCRoute', MIRRORING, 'percent: 1', 'percent: 1, fraction: {numerator: 1}'),
    ('GRPCRoute', 'rules: [{matches: [{method: {@}}]}]', 'service: shop.Cart', 'service: shop/Cart'),
    ('GRPCRoute', 'rules: [{matches: [{method: {@}}]}]', 'method: Add', 'method: Cart.Add'),
    ('GRPCRoute', 'rules: [{matches: [{method: {type: RegularExpression, @}}]}]', 'method: A.+', ''),
    ('TLSRoute', f'hostnames: [@], {STREAM}', 'a.test', '192.0.2.1'),
    ('TCPRoute', 'rules: [{backendRefs: [{name: a, @}]}]', 'port: 1', ''),
    ('UDPRoute', f'parentRefs: [{{name: a}}, {{name: @}}], {STREAM}', 'b', 'a'),
    ('ReferenceGrant', "from: [{group: '', kind: A, namespace: @}], to: [{group: '', kind: B}]", 'a', 'a.b'),
    ('BackendTLSPolicy', POLICY, 'wellKnownCACertificates: System', 'caCertificateRefs: []'),
    ('BackendTLSPolicy', ALT_NAME, "uri: 'a://b'", 'hostname: a'),
    ('BackendTLSPolicy', TARGETS, 'name: b', 'name: a, sectionName: b'),
]  # fmt: skip


@cache
def versions(kind: str) -> tuple:
    (crd,) = (one for one in addons.objects('gateway') if one['spec'].get('names', {}).get('kind') == kind)
    return build(crd, Renaming())


def manifest(kind: str, spec: str) -> dict:
    metadata = {'name': 'x', 'namespace': 'default'}
    return {'apiVersion': f'{GROUP}/v1', 'kind': kind, 'metadata': metadata, 'spec': yaml.safe_load(f'{{{spec}}}')}


def errors(version, spec: str, old: dict | None = None) -> list[str]:
    obj = manifest(version.kind.resource.kind, spec)
    version.schema.default(obj)
    return [error.message for error in version.kind.strategy.validate(obj, old)]


@pytest.mark.parametrize(('kind', 'spec', 'valid', 'invalid'), CASES, ids=range(len(CASES)))
def test_each_version_refuses_an_invalid_object_unless_it_is_stored_so(kind, spec, valid, invalid):
    for version in versions(kind):
        assert errors(version, spec.replace('@', valid)) == []
        assert errors(version, spec.replace('@', invalid))
        stored = manifest(kind, spec.replace('@', invalid))
        version.schema.default(stored)
        assert errors(version, spec.replace('@', invalid), stored) == []


def without_validation(schema: object) -> object:
    if isinstance(schema, list):
        return [*map(without_validation, schema)]
    if not isinstance(schema, dict):
        return schema
    dropped = ('x-kubernetes-validations', 'x-kubernetes-list-type', 'x-kubernetes-list-map-keys', 'pattern')
    return {key: without_validation(value) for key, value in schema.items() if key not in dropped}


def test_an_upgrade_brings_the_rules_and_objects_that_break_them_can_still_be_applied(monkeypatch):
    twice = '{headers: [{name: a, value: b}, {name: a, value: c}]}'
    route = manifest('HTTPRoute', f'rules: [{{name: Old_Rule, matches: [{twice}], backendRefs: [{{name: a}}]}}]')
    objects = addons.objects
    monkeypatch.setattr(addons, 'objects', lambda name: without_validation(objects(name)))

    async def scenario(plane):
        admin = plane.admin
        await asyncio.sleep(1)
        await admin.create(HTTPROUTES, route)
        monkeypatch.undo()
        await start_again(plane)
        await asyncio.sleep(1)
        with pytest.raises(Invalid, match='a Service needs a port'):
            await admin.create(HTTPROUTES, route | {'metadata': {'name': 'new', 'namespace': 'default'}})
        with pytest.raises(Invalid, match='cannot be changed'):
            await admin.patch(GATEWAYCLASSES, 'kubeling', {'spec': {'controllerName': 'a.test/b'}})
        stored = await admin.patch(HTTPROUTES, 'x', {'spec': {'hostnames': ['a.test']}}, 'default')
        await admin.update(HTTPROUTES, stored | {'status': {'parents': []}}, subresource='status')
        change = manifest('HTTPRoute', 'parentRefs: [{name: a}]')
        applied = await admin.patch(HTTPROUTES, 'x', change, 'default', kind='apply', field_manager='me')
        assert applied['spec']['rules'] == stored['spec']['rules']

    run_virtually(scenario, addons=True)
