"""A node removes a layer only if the records and leases of all nodes of its store are known, and none names it."""

import contextlib

import pytest

from knode.images.layers.store import LayerStore
from knode.images.reference import parse_reference
from knode.images.registry.installer import Installer
from knode.images.registry.manifests import ImageConfig
from knode.images.registry.records import Records, StoredImage
from knode.node.errors import ImageError
from knode.node.linux.userns import UserIdMode

LAYER = f'sha256:{"1" * 64}'
IMAGE = StoredImage(f'sha256:{"2" * 64}', ImageConfig((LAYER,)), (LAYER,), 1)


def record(other):
    other.put(IMAGE, [parse_reference('app')], '')


def removed_record(other):
    record(other)
    other.drop(IMAGE.id)


def lease(other):
    other.lease(IMAGE)


def damaged_record(other):
    record(other)
    [file] = other.directory.iterdir()
    file.write_text('{')


def damaged_record_that_was_set_aside(other):
    damaged_record(other)
    Records(other.env, other.root, other.node).load()


def damaged_record_of_a_running_image(other):
    damaged_record_that_was_set_aside(other)
    Records(other.env, other.root, other.node).drop_damaged({IMAGE.id})


def damaged_record_of_an_unused_image(other):
    damaged_record_that_was_set_aside(other)
    Records(other.env, other.root, other.node).drop_damaged(set())


@pytest.mark.parametrize(
    ('of_other_node', 'stays'),
    [
        (record, True),
        (lease, True),
        (damaged_record, True),
        (damaged_record_that_was_set_aside, True),
        (damaged_record_of_a_running_image, True),
        (damaged_record_of_an_unused_image, False),
        (removed_record, False),
    ],
)
async def test_a_layer_stays_while_another_node_may_need_it(env, tmp_path, monkeypatch, of_other_node, stays):
    async def remove_nothing(_store, _drafts):
        return 0

    monkeypatch.setattr(LayerStore, 'remove', remove_nothing)  # it would fork, to delete what has been moved aside
    store = LayerStore(env, tmp_path, 'this', UserIdMode.TRACED)
    await store.prepare()
    store.path(LAYER).mkdir(parents=True)
    of_other_node(Records(env, tmp_path, 'other'))
    with pytest.raises(ImageError) if of_other_node is damaged_record else contextlib.nullcontext():
        await Installer(store, Records(env, tmp_path, 'this')).sweep()
    assert store.path(LAYER).exists() == stays
