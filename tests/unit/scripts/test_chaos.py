"""The faults and the judges of the fault-injection script, one by one."""

import random
from types import SimpleNamespace

import pytest

from kubeling.chaos.churn import Change, Watch
from kubeling.chaos.timeline import Strike, Timeline, Write
from kubeling.localstore.member import Controls
from scripts.chaos_runs import bits, kubernetes
from scripts.chaos_runs.comparison import common_pauses
from scripts.chaos_runs.record import Record

CREATED, UPDATED, DELETED = TRUTH = [Change(2, 'a'), Change(3, 'b'), Change(4, 'a', deleted=True)]


@pytest.mark.parametrize(
    ('told', 'wrong'),
    [
        ({}, []),
        ({'written': {Change(5, 'b')}}, ['lost']),
        ({'deleted': {'b'}}, ['lost']),
        ({'state': {'b': 2}}, ['served wrong']),
        ({'watches': [Watch(1, 4, [CREATED, DELETED])]}, ['watch missed']),
        ({'watches': [Watch(2, 4, TRUTH)]}, ['watch invented']),
        ({'watches': [Watch(1, 4, [*TRUTH, DELETED])]}, ['watch out of order']),
    ],
)
def test_what_the_api_server_said_is_judged_by_what_the_store_did(told, wrong):
    sound = {'written': {CREATED, UPDATED}, 'deleted': {'a'}, 'watches': [Watch(1, 4, TRUTH)], 'state': {'b': 3}}
    churn = SimpleNamespace(**sound | told, stale_reads=0)
    assert [name for name, figure in kubernetes.judge(churn, TRUTH, [churn.state]).items() if figure] == wrong


def test_an_error_of_the_store_is_accepted_only_if_etcd_gives_it_too():
    log = (
        'E1 rpc error: code = Unavailable desc = etcdserver: no leader\nI2 up\nE3 rpc error: code = Internal desc = bug'
    )
    assert kubernetes.store_errors(log) == ({'etcdserver: no leader': 1}, ['rpc error: code = Internal desc = bug'])


def test_a_power_cut_takes_only_what_was_not_synced(tmp_path):
    controls = Controls(tmp_path / 'controls')
    file = tmp_path / 'log'
    synced = b's' * 700
    unsynced = b'u' * 3000
    tails = set()
    for seed in range(20):
        file.write_bytes(synced + unsynced)
        controls.note_of(file).write_text(f'{len(synced)} {file}')
        assert controls.lose_unsynced(random.Random(seed)) == len(unsynced)
        assert file.read_bytes().startswith(synced)
        tails.add(file.read_bytes().removeprefix(synced))
    assert b'' in tails
    assert any(b'\0u' in tail for tail in tails), 'a later sector may arrive without an earlier one'


def test_chaos_flips_exactly_one_bit_of_the_chosen_value(tmp_path):
    file = tmp_path / 'tables'
    sound = bytes(5000) + b'value' + bytes(5000)
    file.write_bytes(sound)
    assert bits.flip(file, random.Random(1), b'value') in range(5000, 5005)
    assert (int.from_bytes(file.read_bytes()) ^ int.from_bytes(sound)).bit_count() == 1


def timeline(strikes, acknowledged, unanswered=()):
    writes = [Write(end - 1, end, end in acknowledged) for end in sorted([*acknowledged, *unanswered])]
    return Timeline(writes, [Strike(kind, 1, True, began, began + 1) for kind, began in strikes])


def test_a_pause_belongs_to_the_fault_during_which_it_ends_and_only_an_acknowledgement_ends_it():
    course = timeline([('cut', 10), ('SIGSTOP', 20)], acknowledged=[0, 9, 16, 19, 21, 22], unanswered=[12])
    assert course.pauses() == [7, 2]


@pytest.mark.parametrize(
    ('strikes', 'text'),
    [
        ([('cut', 1), ('kill -9', 5), ('SIGSTOP', 8)], '3.00 s, during "kill -9, leader"'),
        ([('cut', 3.5), ('kill -9', 6)], '3.00 s, during "cut, leader" and "kill -9, leader"'),
        ([('cut', 1), ('kill -9', 2.5), ('SIGSTOP', 8)], '3.00 s, after "kill -9, leader"'),
        ([('cut', 8)], '3.00 s, before any fault'),
    ],
)
def test_the_longest_pause_names_its_fault(strikes, text):
    course = timeline(strikes, acknowledged=[2, 4, 7, 9], unanswered=[6])
    record = Record(timeline=Timeline(strikes=course.strikes))
    for write in course.writes:
        record.note(write)
    assert record.longest_pause() == text


def test_only_the_faults_that_both_stores_have_suffered_are_compared():
    ours = timeline([('cut', 10), ('cut', 12)], acknowledged=[9, 11, 19])
    peer = timeline([('cut', 10)], acknowledged=[9, 14])
    assert common_pauses([ours, peer]) == {'cut, leader': [(2, 5)]}
