"""From a node's declaration of devices to its ResourceSlices, and from a plugin's answer to a container's edits."""

import contextlib
import json
import random

import pytest

from kapi.kinds.resource.resourceslice import KIND
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.protobuf import message
from knode.node.devices import slices
from knode.node.devices.declared import devices_of, load_device_groups
from knode.node.errors import DeviceError, VolumeError
from knode.pods.devices.plugins import given, parse_cdi
from tests.support.manual.pages import DOCS, blocks

ENV = Env.real()
NODE = {'metadata': {'name': 'node-1', 'uid': 'u'}}


def slices_of(*entries, present=(), node=NODE):
    return slices.wanted(node, devices_of(load_device_groups(entries, ENV), node['metadata']['name']), {}, present)


def test_the_file_of_the_manual_gives_valid_slices(tmp_path):
    file = tmp_path / 'devices.yaml'
    file.write_text(blocks((DOCS / 'run/devices.md').read_text(), 'yaml')[0])
    gpus, counters, nic, _ = made = slices_of(str(file))
    assert [error for part in made for error in KIND.strategy.validate(part, None)] == []
    by_name = {device['name']: device for device in gpus['spec']['devices']}
    assert len(by_name) == 2 * (1 + 2 + 4)
    half = by_name['gpu-1-2of2']
    assert half['capacity'] == {'memory': {'value': '40Gi'}}
    assert half['consumesCounters'] == [{'counterSet': 'gpu-1', 'counters': {'slots': {'value': '2'}}}]
    assert counters['spec']['sharedCounters'][1] == {'name': 'gpu-1', 'counters': {'slots': {'value': '4'}}}
    assert half['attributes'] == {
        'index': {'int': 1},
        'parts': {'int': 2},
        'model': {'string': 'A100'},
        'cores': {'int': 108},
        'driverVersion': {'version': '1.2.3'},
    }
    assert nic['spec']['devices'][0]['allowMultipleAllocations']
    assert len(slices_of(str(file), node={'metadata': {'name': 'node-2', 'uid': 'u'}})) == 3


def test_a_large_pool_is_split_and_gets_one_new_generation_for_a_change():
    first = slices_of('gpu=100')
    assert [len(part['spec']['devices']) for part in first] == [64, 36]
    assert slices_of('gpu=100', present=first) == first
    second = slices_of('gpu=1', 'gpu=101', present=first)
    assert [part['spec']['pool'] for part in second] == [
        {'name': 'node-1', 'generation': 2, 'resourceSliceCount': 2}
    ] * 2
    assert slices_of('gpu=101', present=[second[0], first[1]]) == second


@pytest.mark.parametrize(
    ('entry', 'complaint'),
    [
        ('gpu', 'gpu is neither NAME=COUNT nor a file'),
        ('GPU=1', 'GPU=1: name: a lowercase RFC 1123 label'),
        ('gpu=many', 'count: must be a whole number'),
        ('gpu=1025', 'count: must be at most 1024'),
        ({'name': 'a', 'colour': 'red'}, 'colour: unknown field'),
        ({'name': 'a', 'attributes': {'a-b': 1}}, 'attributes.a-b: the key must match'),
        ({'name': 'a', 'attributes': {'a': 1.5}}, 'attributes.a: '),
        ({'name': 'a', 'capacity': {'a': 'much'}}, 'capacity.a: quantities must match'),
        ({'name': 'a', 'files': ['dev/null']}, r'files\[0\]: .* two absolute paths'),
    ],
)
def test_a_wrong_declaration_is_refused_in_one_line(entry, complaint):
    with pytest.raises(BadSetting, match=f'^--devices: .*{complaint}'):
        load_device_groups([entry], ENV)


def test_a_damaged_answer_or_cdi_file_of_a_plugin_is_an_error_of_the_pod_and_no_crash():
    device = {'name': 0, 'containerEdits': {'env': ['A=b=c'], 'deviceNodes': [{'path': '/dev/a'}]}}
    file = json.dumps({'kind': 'a.io/b', 'devices': [device]}).encode()
    answer = message((1, b'r'), (4, b'a.io/b=0'))
    assert given('a.io', answer, parse_cdi({'broken': b'[', 'good': file}))['env'] == {'A': 'b=c'}
    with pytest.raises(DeviceError, match=r'unresolvable CDI devices a\.io/b=0'):
        given('a.io', answer, {})
    rng = random.Random(1)
    for _ in range(100):
        text = bytearray(file)
        reply = bytearray(answer)
        for data in (text, reply):
            data[rng.randrange(len(data))] = rng.randrange(256)
        with contextlib.suppress(DeviceError, VolumeError):
            given('a.io', bytes(reply), parse_cdi({'f': bytes(text)}))
