"""Short forms of Gateway API objects and of their statuses."""

from functools import partial

import yaml

from kcore.contracts.ingress import GATEWAYS, GROUP, HTTPROUTES, REFERENCEGRANTS
from tests.support.kingress.lab import Lab, fetch

WEB = {'name': 'web', 'port': 80, 'protocol': 'HTTP'}


def https(host: str, *refs: dict) -> dict:
    tls = {'certificateRefs': [*refs]}
    return {'name': host.removeprefix('*.'), 'hostname': host, 'port': 443, 'protocol': 'HTTPS', 'tls': tls}


def gateway(lab: Lab, *listeners: dict, name='gw', **spec):
    """Create a Gateway, and return a `fetch` for its address if it has one."""
    lab.put(GATEWAYS, name, {'gatewayClassName': 'kubeling', 'listeners': [*listeners] or [WEB], **spec})
    lab.settle()
    addresses = lab.get(GATEWAYS, name)['status'].get('addresses')
    return partial(fetch, address=addresses[0]['value']) if addresses else None


def rule(service: str, *matches: str, **filters: str) -> dict:
    """A route's rule. A match is a prefix or YAML, and filters are named by their field."""
    parsed = [{'path': {'value': m}} if m.startswith('/') else yaml.safe_load(f'{{{m}}}') for m in matches]
    backends = [{'name': service, 'port': 80}] if service else []
    return {'backendRefs': backends, 'filters': filter_list(**filters)} | ({'matches': parsed} if parsed else {})


def filter_list(**filters: str) -> list[dict]:
    types = {'urlRewrite': 'URLRewrite', 'cors': 'CORS'}
    return [{'type': types.get(k, k[0].upper() + k[1:]), k: yaml.safe_load(f'{{{v}}}')} for k, v in filters.items()]


def route(lab: Lab, *rules: dict, name='r', parents=({},), kind=HTTPROUTES, **spec) -> list[dict]:
    """Create a route, and return its problems with each parent."""
    lab.put(kind, name, {'parentRefs': [{'name': 'gw'} | one for one in parents], 'rules': [*rules], **spec})
    lab.settle()
    found = lab.get(kind, name)
    return [problems(found, parent) for parent in found.get('status', {}).get('parents', ())]


def grant(lab: Lab, key: str, asking: str, kind: str, *, source=(), target=()) -> None:
    sources = [{'group': GROUP, 'kind': asking, 'namespace': 'default'} | dict(source)]
    lab.put(REFERENCEGRANTS, key, {'from': sources, 'to': [{'group': '', 'kind': kind} | dict(target)]})


def problems(obj: dict, status: dict) -> dict[str, str]:
    """The reasons of the conditions that are not good. All must be of the object's generation."""
    assert all(c['observedGeneration'] == obj['metadata']['generation'] for c in status['conditions'])
    good = {'Conflicted': 'False', 'PartiallyInvalid': 'False'}
    return {c['type']: c['reason'] for c in status['conditions'] if c['status'] != good.get(c['type'], 'True')}


def verdict(lab: Lab, name='gw') -> dict[str, str]:
    found = lab.get(GATEWAYS, name)
    return problems(found, found['status'])


def listeners(lab: Lab) -> dict[str, tuple[int, dict]]:
    found = lab.get(GATEWAYS, 'gw')
    return {one['name']: (one['attachedRoutes'], problems(found, one)) for one in found['status']['listeners']}


def backends(*services: str, **more) -> dict:
    """The rule of a TCPRoute, TLSRoute or UDPRoute."""
    return {'backendRefs': [{'name': name, 'port': 80, **more} for name in services]}


def address_of(lab: Lab) -> str:
    return lab.get(GATEWAYS, 'gw')['status']['addresses'][0]['value']
