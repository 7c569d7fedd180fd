"""Which of etcd's range requests are plain gets."""

import pytest

from kcore.etcd import messages as pb
from kstore.etcdapi.translation import plain_key

USUAL = ({}, {'serializable': True}, {'limit': 1}, {'serializable': True, 'limit': 1})


@pytest.mark.parametrize('size', [1, 127, 128, 20_000])
def test_a_get_is_plain_only_while_no_further_field_is_set(size):
    key = b'k' * size
    further = set(pb.RangeRequest.DESCRIPTOR.fields_by_name) - {'key', 'serializable', 'limit', 'range_end'}
    for usual in USUAL:
        assert plain_key(pb.RangeRequest(key=key, **usual)) == key
        for other in ({'range_end': b'\0'}, {'limit': 2}, *({name: 1} for name in further)):
            assert plain_key(pb.RangeRequest(key=key, **usual | other)) == b''
