"""The encoder writes Go's bytes. The expected ones are from kube-apiserver 1.33.4, with shorter metadata."""

import pytest

from kapi.schemas import protoencode

META = {
    'name': 'a', 'namespace': 'n', 'uid': 'u', 'resourceVersion': '446', 'creationTimestamp': '2026-12-26T07:30:33Z',
}  # fmt: skip
RAW_META = b'\n\x1e\n\x01a\x12\x00\x1a\x01n"\x00*\x01u2\x034468\x00B\x08\x08\x99\xda\xbd\xd9\x06\x10\x00'


@pytest.mark.parametrize(
    ('named', 'rest', 'raw'),
    [
        (
            'v1 Secret',
            {'immutable': False, 'data': {'b': 'AP8=', 'a': ''}, 'type': 'Opaque'},
            b'\x12\x05\n\x01a\x12\x00\x12\x07\n\x01b\x12\x02\x00\xff\x1a\x06Opaque(\x00',
        ),
        (
            'policy/v1 PodDisruptionBudget',
            {'spec': {'maxUnavailable': '1%', 'selector': None}},
            b'\x12\n\x1a\x08\x08\x01\x10\x00\x1a\x021%\x1a\n\x08\x00\x18\x00 \x00(\x000\x00',
        ),
        ('v1 ResourceQuota', {'spec': {'hard': {'cpu': '1'}}}, b'\x12\x0c\n\n\n\x03cpu\x12\x03\n\x011\x1a\x00'),
        (
            'coordination.k8s.io/v1 Lease',
            {'spec': {'renewTime': '1969-01-02T03:04:05.000006Z', 'leaseTransitions': 0}},
            b'\x12\x12"\x0e\x08\xa5\x92\x81\xf1\xff\xff\xff\xff\xff\x01\x10\xf0.(\x00',
        ),
    ],
)
def test_values_are_always_written_and_pointers_only_when_they_are_set(named, rest, raw):
    api_version, kind = named.split()
    assert protoencode.message({'apiVersion': api_version, 'kind': kind, 'metadata': META, **rest}) == RAW_META + raw


def test_raw_json_keeps_its_order_and_its_nulls_and_has_the_escapes_of_go():
    revision = {'apiVersion': 'apps/v1', 'kind': 'ControllerRevision', 'data': {'b': None, 'a': '<&\u2028é'}}
    assert '{"b":null,"a":"\\u003c\\u0026\\u2028é"}'.encode() in protoencode.encode(revision)


def test_an_event_of_a_watch_has_its_length_and_an_envelope():
    status = {'apiVersion': 'v1', 'kind': 'Status', 'status': 'Failure', 'reason': 'Expired', 'code': 410}
    body = protoencode.encode(status | {'message': 'too old resource version: 1 (2)'})
    assert protoencode.watch_frame('ERROR', body) == (
        b'\x00\x00\x00a\n\x05ERROR\x12X\nVk8s\x00\n\x0c\n\x02v1\x12\x06Status\x12>\n\x06\n\x00\x12\x00\x1a\x00\x12\x07'
        b'Failure\x1a\x1ftoo old resource version: 1 (2)"\x07Expired0\x9a\x03\x1a\x00"\x00'
    )
