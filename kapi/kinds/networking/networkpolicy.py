"""NetworkPolicy: who may talk to whom."""

from kapi.kinds.base import BuiltinStrategy, ensure_spec, put_defaults
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, selector_at
from kapi.kinds.rules import check_cidr, check_selector, warn_cidr
from kapi.registry.kind import Kind, PrinterColumn
from kcore.contracts.peers import NAMED_PAIRS_MAX, named_pairs
from kcore.features import ungated
from kcore.ip import parse_cidr
from kcore.meta.gvk import NETWORKPOLICIES
from kcore.meta.objects import Obj

SELECTORS_MAX = 1_000
"""The most peers with selectors in one policy. Each becomes an EndpointSlice that all nodes watch."""


class NetworkPolicyStrategy(BuiltinStrategy):
    tells_empty = ('spec',)
    rechecks_name_until = ungated.DECLARATIVE_ERRORS

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        put_defaults(spec, podSelector={})
        if not spec.get('policyTypes'):
            spec['policyTypes'] = ['Ingress', 'Egress'] if spec.get('egress') else ['Ingress']
        for field in ('ingress', 'egress'):
            for rule in spec.get(field) or ():
                for port in rule.get('ports') or ():
                    put_defaults(port, protocol='TCP')

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        check_selector(spec['podSelector'])
        if len(spec['policyTypes']) > 2:
            spec['policyTypes'].invalid('may not specify more than two policyTypes')
        else:
            for kind in spec['policyTypes']:
                kind.one_of('Ingress', 'Egress')
        stored = {cidr.text for cidr in _ranges(spec.stored)}
        for rule in spec.each('ingress', 'egress'):
            for port in rule['ports']:
                _port(port)
            for peer in rule.each('from', 'to'):
                _peer(peer, stored)
        count = _selectors(spec.value)
        if count > max(SELECTORS_MAX, _selectors(spec.old or {})):
            spec.forbidden(f'the rules have {count} peers with selectors, the limit is {SELECTORS_MAX}')
        egress = spec['egress']
        pairs = named_pairs(egress.value)
        if pairs > NAMED_PAIRS_MAX and pairs > named_pairs(egress.old):
            egress.forbidden(f'the rules have {pairs} pairs of a peer and a named port, the limit is {NAMED_PAIRS_MAX}')

    def warn(self, obj: Field) -> None:
        for cidr in _ranges(obj['spec']):
            warn_cidr(cidr)


def _ranges(spec: Field) -> list[Field]:
    peers = (peer for rule in spec.each('ingress', 'egress') for peer in rule.each('from', 'to'))
    return [cidr for peer in peers for block in peer.present('ipBlock') for cidr in (block['cidr'], *block['except'])]


def _selectors(spec: Obj) -> int:
    rules = (*(spec.get('ingress') or ()), *(spec.get('egress') or ()))
    return sum('ipBlock' not in peer for rule in rules for peer in rule.get('from') or rule.get('to') or ())


def _port(port: Field) -> None:
    port['protocol'].one_of('TCP', 'UDP', 'SCTP')
    start = port['port']
    end = port['endPort']
    if start.given:
        start.port()
    if isinstance(start.value, int):
        if end.given and end.value < start.value:
            end.holding(start.value).invalid('must be greater than or equal to `port`')
        end.between(1, 65535)
    elif end.given:
        end.invalid(f'may not be specified when `port` is {"non-numeric" if start.given else "not specified"}')


def _peer(peer: Field, stored: set[str]) -> None:
    peer.require('must specify a peer')
    for selector in peer.present('podSelector', 'namespaceSelector'):
        check_selector(selector)
    for block in peer.present('ipBlock'):
        if len(peer) > 1:
            peer.forbidden('may not specify both ipBlock and another peer')
        if block['cidr'].require():
            check_cidr(block['cidr'], stored)
        whole = parse_cidr(block['cidr'].text)
        for excepted in block['except'] if whole else ():
            check_cidr(excepted, stored)
            part = parse_cidr(excepted.text)
            if whole and part and (part.network_address not in whole or part.prefixlen <= whole.prefixlen):
                excepted.invalid('must be a strict subset of `cidr`')


KIND = Kind(
    resource=NETWORKPOLICIES,
    strategy=NetworkPolicyStrategy(),
    short=('netpol',),
    columns=(PrinterColumn('Pod-Selector', selector_at('spec.podSelector'), description='Pods that it is about.'), AGE),
)
