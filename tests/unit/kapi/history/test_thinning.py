"""Which records leave a full segment of the history."""

import random
from contextlib import closing

import pytest

from kapi.history.archive import Archive
from kapi.history.records import MILESTONE, REMARK, Record
from kapi.history.segment import Span
from kapi.history.thinning import WRITERS_MAX, allowance, thinned

ROOM = 10 * WRITERS_MAX


@pytest.mark.parametrize(
    ('weights', 'expected'),
    [
        ([], None),
        ([ROOM], None),
        ([ROOM + 1], ROOM),
        ([80, ROOM - 80], None),
        ([ROOM, 80], ROOM - 80),
        ([ROOM, 80, ROOM], (ROOM - 80) // 2),
        ([11] * WRITERS_MAX, 10),
        ([11] * (WRITERS_MAX + 1), None),
    ],
)
def test_the_largest_writers_share_what_the_others_leave_unless_they_are_too_many(weights, expected):
    assert allowance({f'/k/{n}': weight for n, weight in enumerate(weights)}, ROOM) == expected


def kept(key, count, bytes_max):
    """The time and the value of what stays of `count` records, which weigh one byte each."""
    records = [(Record(key, at, 'updated', at, b'v'), 1) for at in range(count)]
    return [(record.at, record.value) for record in thinned(records, {key: count}, bytes_max)]


def test_a_key_that_just_fits_keeps_all_its_versions():
    assert kept('/k/a', 5, 5) == [(at, b'v') for at in range(5)]


def test_one_version_without_content_stands_for_those_between_the_first_and_the_newest():
    assert kept('/k/a', 9, 4) == [(0, b'v'), (1, b'v'), (2, b''), (7, b'v'), (8, b'v')]


@pytest.mark.parametrize('prefix', [REMARK, MILESTONE])
def test_nothing_stands_for_thinned_remarks_and_milestones(prefix):
    assert kept(f'{prefix}/k/a', 9, 4) == [(0, b'v'), (1, b'v'), (7, b'v'), (8, b'v')]


@pytest.fixture(params=['memory', 'files'])
def archive(request, env, tmp_path):
    directory = tmp_path if request.param == 'files' else None
    with closing(Archive(env, directory, bytes_max=2**20, retention=2**50)) as made:
        made.open()
        made.begin([Record('/k/quiet', 1, 'observed', 1, b'a')], Span(1, 1, 1, ''))
        yield made


def test_a_hot_loop_is_thinned_and_starts_no_new_segment(archive):
    rng = random.Random(1)
    records = [Record('/k/hot', at, 'updated', at, rng.randbytes(10_000)) for at in range(2, 30)]
    for record in records:
        archive.append([record], record.at, record.rv)
    values = {at: archive.state(['/k/hot'], at)['/k/hot'].value for at in (2, 10, 29)}
    assert values == {2: records[0].value, 10: b'', 29: records[-1].value}
    assert archive.state(['/k/quiet'], 29)['/k/quiet'].value == b'a'
    assert not archive.wants_segment(29)


def test_a_segment_that_many_small_writers_fill_keeps_them_all_and_ends(archive):
    rng = random.Random(1)
    records = [Record(f'/k/many/{n}', 2, 'created', 2, rng.randbytes(1_000)) for n in range(2 * WRITERS_MAX)]
    archive.append(records, 2, 2)
    assert archive.state(['/k/many/'], 2) == {record.key: record for record in records}
    assert archive.wants_segment(2)
