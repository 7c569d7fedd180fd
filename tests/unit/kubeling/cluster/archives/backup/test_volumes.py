"""What a backup makes of the answers about a volume."""

from unittest.mock import Mock

import orjson
import pytest

from kclient.blocking.errors import Unreachable
from kclient.errors import ApiError
from kcore.contracts.localvolumes import STORE_KEY
from knode.localvolumes.handlers import FRAME_HEADER, RESULT_FRAME, VOLUME_FRAME
from kubeling.cluster.archives.backup import new_disk
from kubeling.cluster.archives.backup.volumes import Fleet, Volume
from kubeling.cluster.errors import ClusterError

VOLUME = Volume(name='pvc-1', owner='default/data', store='s', nodes=['node-1'], size=1)


@pytest.fixture
def http():
    return Mock(get=Mock(return_value={}))


@pytest.mark.parametrize(
    ('answer', 'is_deleted'),
    [
        ({'spec': {'store': 's'}}, False),
        ({'spec': {'store': 's', 'deleted': True}}, True),
        (ApiError({'code': 404, 'message': 'not found'}), True),
        (ApiError({'code': 500, 'message': 'failed'}), False),
        (Unreachable('no answer'), False),
    ],
)
def test_a_missing_volume_is_excused_only_if_the_api_says_that_it_is_deleted(http, answer, is_deleted):
    fleet = Fleet(http)
    http.get.side_effect = [answer]
    assert fleet.is_deleted(VOLUME) is is_deleted


@pytest.mark.parametrize(
    ('sent', 'outcome'), [(b'pvc-1', {}), (b'pvc-2', {'error': 'node node-1: its response is malformed'})]
)
def test_a_node_may_send_only_the_volumes_that_it_was_asked_for(http, sent, outcome):
    frames = (VOLUME_FRAME, sent), (RESULT_FRAME, b'{}')
    http.stream.return_value = [FRAME_HEADER.pack(kind, len(data)) + data for kind, data in frames]
    assert Fleet(http).save([VOLUME], Mock()) == {'pvc-1': outcome}


def test_a_node_that_breaks_off_within_a_volume_leaves_a_part_that_ends_with_the_error(http):
    http.stream.return_value = [FRAME_HEADER.pack(VOLUME_FRAME, 5) + b'pvc-1']
    writer = Mock()
    assert Fleet(http).save([VOLUME], writer) == {'pvc-1': {'error': 'node node-1: it closed the connection'}}
    writer.end.assert_called_once_with({'error': 'it closed the connection'})


@pytest.mark.parametrize('result', [b'{', b'1'])
def test_a_restore_fails_if_the_nodes_result_is_malformed(http, result):
    http.stream.return_value = [FRAME_HEADER.pack(RESULT_FRAME, len(result)) + result]
    with pytest.raises(ClusterError, match='was not restored: node node-1: its response is malformed'):
        Fleet(http).replace(VOLUME, iter([]))


def test_a_volume_is_not_rebound_while_its_persistent_volume_cannot_be_read(http):
    http.get.side_effect = ApiError({'code': 500, 'message': 'failed'})
    with pytest.raises(ApiError, match='failed'):
        new_disk.rebind(http, VOLUME)
    http.call.assert_not_called()


def test_a_persistent_volume_that_was_deleted_but_not_created_again_is_printed(http):
    def affinity(store):
        rule = {'key': STORE_KEY, 'operator': 'In', 'values': [store]}
        return {'nodeAffinity': {'required': {'nodeSelectorTerms': [{'matchExpressions': [rule]}]}}}

    old = {'metadata': {'name': 'pvc-1', 'uid': 'u', 'annotations': {}}, 'spec': affinity('lost')}
    http.get.side_effect = [old, ApiError({'code': 404, 'message': 'not found'})]
    http.call.side_effect = [{}, Unreachable('no answer')]
    with pytest.raises(ClusterError, match='their PersistentVolume was not replaced: no answer') as raised:
        new_disk.rebind(http, VOLUME)
    assert orjson.loads(str(raised.value).splitlines()[-1])['spec'] == affinity('s')


def test_the_loaded_images_are_those_of_the_nodes_that_answer(http):
    ready = {'conditions': [{'type': 'Ready', 'status': 'True'}]}
    nodes = [{'metadata': {'name': name, 'labels': {STORE_KEY: name}}, 'status': ready} for name in 'ab']
    images = [{'pinned': True, 'tags': ['loaded:1']}, {'pinned': False, 'tags': ['pulled:1']}]
    http.get.side_effect = [{'items': nodes}, {}, {}, Unreachable('no answer'), {'items': images}]
    assert Fleet(http).loaded_images() == ['loaded:1']
