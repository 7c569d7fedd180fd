"""The small files of a data directory, as earlier releases wrote them."""

import pytest

from kstore.migrations import peer_histories

ACCUSED = '/data: member 13 knows that this member has run before'
MARKS = {'2': [7, 1, 99]}


@pytest.mark.parametrize(('forgotten', 'accusations'), [('', {}), (ACCUSED, {'13': ACCUSED})])
def test_peer_histories_of_version_1_keep_their_marks_and_their_accusation(forgotten, accusations):
    state = peer_histories({'version': 1, 'marks': MARKS, 'forgotten': forgotten})
    assert (state['version'], state['marks'], state['accusations']) == (2, MARKS, accusations)


@pytest.mark.parametrize('version', [2, 3])
def test_peer_histories_of_a_later_version_are_left_as_they_are(version):
    assert peer_histories({'version': version, 'marks': MARKS}) == {'version': version, 'marks': MARKS}
