"""A pod that an agent of commit 7cb9d41 left running, as its checkpoint and its shim's state file describe it."""

import pytest

from kapi.schemas import schema_for
from kcore.meta.gvk import PODS
from knode.migrations import unrecorded_user_ids
from knode.node.config import NodeConfig
from knode.node.linux.userns import UserIdMode
from knode.pods.checkpoint import Checkpoint
from knode.pods.model import PodView
from knode.pods.plan import decide_actions
from knode.runtime.driver import ContainerRecord
from knode.runtime.shim.state import latest
from tests.support.paths import TESTS

FILES = TESTS / 'golden' / 'node-7cb9d41'


@pytest.fixture
def checkpoint():
    return Checkpoint.from_json((FILES / 'pod.json').read_bytes())


@pytest.fixture
def records():
    return [ContainerRecord.from_json(r) for r in latest((FILES / 'shim.json').read_bytes())['containers']]


@pytest.mark.parametrize('normalised', [False, True])
def test_no_container_of_a_pod_from_an_older_release_is_started_or_stopped(checkpoint, records, normalised):
    if normalised:  # as the API server now serves it
        assert schema_for(PODS).normalise(checkpoint.pod)
    handle = checkpoint.handle
    by_name = {name: [r for r in records if r.name == name] for name in ('web', 'crash')}
    now = max(r.started_ns for r in records) / 1e9 + 1
    view = PodView(checkpoint.pod, by_name, now, f'{handle.pid}-{handle.start_ticks}')
    assert [(r.name, r.attempt, r.running) for r in records] == [
        ('web', 0, True),
        ('crash', 0, False),
        ('crash', 1, True),
    ]
    assert decide_actions(view).actions == ()


def test_the_records_of_an_older_release_survive_a_round_trip(records):
    raw = latest((FILES / 'shim.json').read_bytes())['containers']
    for record, before in zip(records, raw, strict=True):
        assert ContainerRecord.from_json(record.to_json()) == record
        assert record.facts.ready is before['meta'].get('ready')
        assert record.facts.backoff_s == before['meta']['backoff_s']


def test_a_record_keeps_a_message_that_is_not_utf_8(records):
    message = b'/bin/caf\xe9: not found'.decode(errors='surrogateescape')
    assert ContainerRecord.from_json(records[0].to_json() | {'message': message}).message == message


@pytest.mark.parametrize(
    ('folders', 'found'),
    [
        ([], None),
        (['layers-other'], None),
        ([f'layers-{UserIdMode.SINGLE}'], UserIdMode.SINGLE),
        ([f'layers-{UserIdMode.TRACED}'], UserIdMode.TRACED),
        ([f'layers-{UserIdMode.SINGLE}', f'layers-{UserIdMode.RANGE}'], UserIdMode.RANGE),
    ],
)
def test_the_folders_of_layers_tell_the_user_ids_of_data_without_a_record(tmp_path, folders, found):
    config = NodeConfig(name='n', kubeconfig='/dev/null', data_dir=tmp_path)
    for name in folders:
        (config.layer_store / name).mkdir(parents=True)
    assert unrecorded_user_ids(config) is found
