"""What a request is authorized on is all that its target says."""

import pytest

from kapi import requestinfo


def test_a_target_with_a_fragment_is_refused_because_a_proxy_would_drop_its_selector():
    target = '/apis/example.com/v1/things?a={}&fieldSelector=metadata.name=mine'
    assert requestinfo.of('GET', target.format('%23')).selected_name == 'mine'
    with pytest.raises(ValueError, match='must be written as %23'):
        requestinfo.of('GET', target.format('#'))
