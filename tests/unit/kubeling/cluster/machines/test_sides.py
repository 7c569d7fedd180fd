"""Which side a machine follows after a recovery, and what a server says about the others."""

import asyncio
import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from kcore.contracts.holders import HOLDER
from kcore.contracts.localvolumes import STORE_KEY
from kcore.env import Env
from kcore.network.tls import Identity
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import removal, split
from kubeling.cluster.machines.overview import Overview
from kubeling.cluster.machines.probe import Contact, probe
from kubeling.cluster.machines.report import Report
from kubeling.cluster.machines.roster import Roster, Server
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from kubeling.cluster.settings.layout import Layout
from tests.support.kubeling.cluster.clock import Clock

ELSEWHERE = 'https://new:6443'


def roster(epoch, *numbers):
    servers = {f'km{n}': Server(uid=f'u{n}', ip=f'10.0.0.{n}', member=n, version='0.2.0') for n in numbers}
    return Roster(epoch=epoch, name='c', port_base=6440, authority='', keys='', servers=servers)


OLD = roster(5, 1, 2, 3)
RECOVERED = roster(6, 1)
ALONE = roster(5, 1)
KM1, KM2, KM3 = OLD.urls()


@pytest.mark.parametrize(
    ('known', 'answers', 'state', 'chosen'),
    [
        (OLD, {KM1: RECOVERED, KM2: OLD}, {'waited_s': 999}, OLD),
        (OLD, {KM1: RECOVERED, KM2: OLD}, {'named': [KM1]}, OLD),
        (OLD, {KM1: RECOVERED}, {}, OLD),
        (OLD, {KM1: RECOVERED}, {'waited_s': split.GRACE_S}, RECOVERED),
        (OLD, {KM1: RECOVERED}, {'waited_s': 999, 'recorded': True}, OLD),
        (OLD, {KM1: RECOVERED}, {'named': [KM1], 'recorded': True}, RECOVERED),
        (roster(5, 1, 2), {KM1: RECOVERED}, {}, RECOVERED),
        (ALONE, {KM1: RECOVERED}, {'recorded': True}, RECOVERED),
        (ALONE, {ELSEWHERE: RECOVERED}, {'named': [ELSEWHERE]}, RECOVERED),
        (RECOVERED, {KM1: OLD}, {'waited_s': 999}, RECOVERED),
        (RECOVERED, {KM2: OLD}, {'named': [KM2]}, OLD),
        (OLD, {KM1: None}, {'waited_s': 999}, OLD),
    ],
)
def test_one_side_of_a_split_yields_only_if_it_has_not_served_since_the_recovery(known, answers, state, chosen):
    assert split.choose(known, answers, **state) == chosen


def test_a_server_of_the_other_side_of_a_split_stays_a_rival_while_it_is_silent():
    assert split.rivals(OLD, {KM1: RECOVERED, KM2: OLD}) == split.rivals(OLD, {}, {'km1'}) == {'km1'}
    assert split.rivals(OLD, {KM1: OLD}, {'km1'}) == split.rivals(roster(5, 2, 3), {}, {'km1'}) == set()


def overview(answering=(1, 2, 3), **changes):
    stores = {
        f'km{n}': {'member': n, 'voters': [1, 2, 3], 'leader': 1, 'applied_index': 9, 'last_index': 9, 'alarms': []}
        | {'last_term': 1, 'reaches': [1, 2, 3], 'removed': [], 'disputes': []}
        | changes.get(f'km{n}', {})
        for n in answering
    }
    return Overview(OLD, stores, set(stores) if len(stores) > 1 else set())


FULL = {'alarms': ['DISK_FULL']}


@pytest.mark.parametrize(
    ('changes', 'said'),
    [
        ({'km2': {'alarms': ['SPACE_LOW']}}, ['Any one server may fail']),
        ({'km2': FULL}, ['The API stops if km1 or km3 fails.', 'km2: its store member has the alarm DISK_FULL']),
        ({'km2': FULL, 'km3': FULL}, ['The store cannot commit']),
        ({'km2': {'reaches': [1]}}, ['The API stops if km1 fails.', 'km2 and km3: ']),
    ],
)
def test_only_members_that_can_commit_together_count_towards_a_majority(changes, said):
    text = overview(**changes).tolerance()
    assert [part for part in said if part not in text] == []
    assert '--recover' not in text


def test_a_server_without_a_majority_reports_what_it_reaches_and_warns_before_recovery():
    found = overview([1])
    text = found.tolerance()
    assert 'reaches 1 of 3' in text
    assert text.index('run `kctl machines` there first') < text.index('--recover') < text.index('loses the writes')
    found.silent = {'km2': Contact('it runs, but check both clocks', datetime(2030, 1, 1, tzinfo=UTC))}
    assert 'km2: it runs, but check both clocks' in found.tolerance()
    assert '--recover' not in found.tolerance()


async def test_a_probe_tells_a_closed_port_from_a_wrong_clock(tmp_path):
    async def answer(reader, writer):
        await reader.readuntil(b'\r\n\r\n')
        writer.write(f'HTTP/1.1 401 No\r\nDate: {env.clock.now:%a, %d %b %Y %H:%M:%S} GMT\r\n\r\n'.encode())
        writer.close()

    env = replace(Env.real(), clock=Clock())
    ahead = replace(Env.real(), clock=Clock())
    ahead.clock.now = env.clock.now + timedelta(days=400)
    pair = Authority(tmp_path, env).ensure(Leaf('api', 'api', serves=('127.0.0.1',)))
    tls = Identity(env, pair, (), client_certificates=0).server()
    async with await asyncio.start_server(answer, '127.0.0.1', 0, ssl=tls) as server:
        address = server.sockets[0].getsockname()
        good = await probe(address, env)
        skewed = await probe(address, ahead)
    assert good.problem == ''
    assert good.clock_offset_s == 0
    assert (good.expires - env.clock.now).days >= 364
    assert 'check both clocks' in skewed.problem
    assert skewed.clock_offset_s == -400 * 86400
    assert 'refuses connections' in (await probe(address, env)).problem


def test_the_machines_table_shows_node_pressure_and_a_wrong_clock():
    found = overview()
    found.nodes['km2'] = {
        'metadata': {'creationTimestamp': '2020-01-01T00:00:00Z'},
        'spec': {},
        'status': {'conditions': [{'type': kind, 'status': 'True'} for kind in ('Ready', 'DiskPressure')]},
    }
    report = Report(found, {'km3': Contact(clock_offset_s=-600)}, Env.real())
    assert 'Ready,DiskPressure' in report.table().splitlines()[2]
    assert report.warnings() == ['The clock of km3 is 10m behind that of this server.']


def test_a_removal_lists_the_claims_that_only_this_machine_can_serve():
    def volume(claim, *nodes, holder=''):
        terms = [{'matchExpressions': [{'key': 'kubernetes.io/hostname', 'operator': 'In', 'values': list(nodes)}]}]
        affinity = {'nodeAffinity': {'required': {'nodeSelectorTerms': terms}}} if nodes else {}
        spec = {'claimRef': {'namespace': 'a', 'name': claim}, **affinity}
        annotations = {HOLDER: holder} if holder else {}
        return {'metadata': {'annotations': annotations}, 'spec': spec, 'status': {'phase': 'Bound'}}

    volumes = [volume('here', 'km3'), volume('there', 'km2'), volume('both', 'km2', 'km3'), volume('anywhere')]
    volumes += [volume('held', holder='third/node-1'), volume('held-there', holder='second/node-1')]
    nodes = {name: {'metadata': {'labels': {STORE_KEY: name}}} for name in ('second', 'third')}
    assert removal.stranded(volumes, 'km3', {'km2': nodes['second'], 'km3': nodes['third']}) == ['a/held', 'a/here']
    assert removal.stranded(volumes, 'km3', {'km2': nodes['third'], 'km3': nodes['third']}) == ['a/here']


def test_a_server_is_not_removed_if_the_rest_could_not_commit():
    removal._check(overview(km2=FULL), 'km1', 'km2')
    with pytest.raises(ClusterError, match='would lose its majority'):
        removal._check(overview(km2=FULL), 'km1', 'km3')


def test_a_roster_of_the_first_version_opens_and_allows_machine_programs(tmp_path):
    first = {'epoch': 5, 'serial': 2, 'name': 'c', 'port_base': 6440, 'authority': '', 'keys': '', 'removed': ['u']}
    (tmp_path / 'roster.json').write_text(json.dumps(first))
    read = Roster.load(Layout(tmp_path), Env.real())
    network = {'pod_network': 'loopback', 'pod_range': '', 'service_range': ''}
    assert (
        read.model_dump() == first | {'origin': '', 'servers': {}, 'signals': {}, 'machine_programs': 'allow'} | network
    )
    read.save(Layout(tmp_path), Env.real())
    assert Roster.load(Layout(tmp_path), Env.real()) == read
