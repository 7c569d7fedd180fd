"""The IP families of Services. The cases fit any `--service-cidr`."""

from collections.abc import Iterator
from itertools import product
from typing import Any

from kcore.ip import ip_range
from kcore.meta.objects import Obj
from tests.twin.session import Session

_POLICIES = (None, 'SingleStack', 'PreferDualStack', 'RequireDualStack')
_FAMILIES = (None, ['IPv4'], ['IPv6'], ['IPv4', 'IPv6'], ['IPv6', 'IPv4'])
_HEADLESS: tuple[Obj, ...] = ({'clusterIP': 'None'}, {'clusterIP': 'None', 'selector': {'a': 'a'}})
_EXTERNAL = {'type': 'ExternalName', 'externalName': 'a.example'}
_NETWORKING = '/apis/networking.k8s.io/v1'


def _service(name: str = 's', **spec: Any) -> Obj:
    return {
        'apiVersion': 'v1',
        'kind': 'Service',
        'metadata': {'name': name},
        'spec': {'ports': [{'port': 80}], **spec},
    }


def _wishes() -> Iterator[Obj]:
    for policy, families in product(_POLICIES, _FAMILIES):
        yield {'ipFamilyPolicy': policy, 'ipFamilies': families}


def _ranges(api: Session) -> list[str]:
    with api.unobserved():
        return list(api.send('GET', f'{_NETWORKING}/servicecidrs/kubernetes').body['spec']['cidrs'])


def _addresses(api: Session, number: int) -> tuple[str, str]:
    """An address of the primary family and one of the other, which the cluster may lack."""
    ranges = _ranges(api)
    ranges.append('10.9.0.0/24' if ':' in ranges[0] else 'fd00:9::/112')
    return str(ip_range(ranges[0])[number]), str(ip_range(ranges[1])[number])


def _at(*addresses: str) -> Obj:
    return {'clusterIP': addresses[0], 'clusterIPs': list(addresses)}


def creates(api: Session) -> None:
    first, second = _addresses(api, 21)
    named = (_at(first), _at(second), _at(first, second), _at(second, first))
    for spec, wish in product(({}, _EXTERNAL, *_HEADLESS, *named), _wishes()):
        with api.temporary():
            api.create(_service(**spec, **wish))


def malformed_lists(api: Session) -> None:
    first, second = _addresses(api, 22)
    other, _ = _addresses(api, 23)
    for spec in (
        _at(first, other),
        _at(first, second, other),
        _at(first, 'None'),
        _at('None', second),
        _at(first, ''),
        {'clusterIPs': [first, second]},
        {'clusterIP': second, 'clusterIPs': [first, second]},
        {'ipFamilies': ['IPv6', 'IPv6']},
        {'ipFamilies': ['IPv4', 'IPv6', 'IPv5']},
    ):
        api.create(_service(ipFamilyPolicy='PreferDualStack', **spec))


def policies_and_families_change(api: Session) -> None:
    kinds: tuple[Obj, ...] = ({}, *_HEADLESS)
    for spec, policy in product(kinds, ('SingleStack', 'PreferDualStack')):
        with api.temporary():
            stored = api.given(_service(ipFamilyPolicy=policy, **spec))
            for wish in _wishes():
                api.patch(stored, {'spec': wish}, dryRun='All')
                api.patch(stored, {'spec': {key: value for key, value in wish.items() if value}}, dryRun='All')
                api.update(_service(**spec, **wish), dryRun='All')


def addresses_change(api: Session) -> None:
    first, second = _addresses(api, 24)
    other_first, other_second = _addresses(api, 25)
    changes = (_at(first), _at(first, second), _at(first, other_second), _at(other_first, second), _at(second, first))
    for policy, count in (('SingleStack', 1), ('PreferDualStack', len(_ranges(api)))):
        with api.temporary():
            stored = api.given(_service(ipFamilyPolicy=policy, **_at(*(first, second)[:count])))
            for change, wanted in product(changes, _POLICIES):
                api.patch(stored, {'spec': {**change, 'ipFamilyPolicy': wanted}}, dryRun='All')
                api.update(_service(**change, ipFamilyPolicy=wanted), dryRun='All')
            api.update(_service(ipFamilyPolicy='SingleStack', **_at(second)), dryRun='All')


def types_change(api: Session) -> None:
    for wish in _wishes():
        with api.temporary():
            stored = api.given(_service(**_EXTERNAL))
            api.update(_service(**wish))
            api.patch(stored, {'spec': {'type': 'NodePort', 'externalName': None}})
            api.patch(stored, {'spec': _EXTERNAL})


def a_headless_service_gains_a_selector(api: Session) -> None:
    for wish in _wishes():
        with api.temporary():
            api.create(_service(clusterIP='None', **wish))
            api.patch(_service(), {'spec': {'selector': {'a': 'a'}}})


def the_second_address_is_claimed_and_released(api: Session) -> None:
    first, second = _addresses(api, 26)
    stored = api.given(_service(**_at(first)))
    api.patch(stored, {'spec': {'ipFamilyPolicy': 'RequireDualStack', **_at(first, second)}})
    api.create(_service('t', **_at(second)))
    api.create(_service('t', ipFamilyPolicy='PreferDualStack', **_at(first)))
    api.patch(stored, {'spec': {'ipFamilyPolicy': 'SingleStack'}})
    api.send('GET', f'{_NETWORKING}/ipaddresses/{second}')
    api.create(_service('t', **_at(second)))
