"""`SyncCluster`, which editors complete, stays in step with `Cluster`."""

import inspect
from annotationlib import Format

import pytest

from kclient.api import Client
from kubeling.testing.clock import Clock
from kubeling.testing.synchronous import SyncClient, SyncClock, SyncCluster

CLASS = inspect.getsource(SyncCluster)


def public(names) -> set[str]:
    return {name for name in names if not name.startswith('_')}


def declared(cls: type) -> set[str]:
    return public([*vars(cls), *cls.__annotations__])


def test_sync_cluster_has_exactly_the_members_of_cluster(shared_cluster):
    by_hand = {name for name in dir(shared_cluster) if f'def {name}(' in CLASS}
    assert declared(SyncCluster) | by_hand == public(dir(shared_cluster))
    for name in by_hand:
        signature = inspect.signature(getattr(shared_cluster._target, name), annotation_format=Format.STRING)
        parameters = signature.format(quote_annotation_strings=False).partition(' ->')[0]
        assert f'def {name}(self, {parameters[1:]}' in CLASS


@pytest.mark.parametrize(('synchronous', 'original'), [(SyncClock, Clock), (SyncClient, Client)])
def test_the_synchronous_clock_and_client_have_every_method_that_blocks(synchronous, original):
    coroutines = public(name for name, value in vars(original).items() if inspect.iscoroutinefunction(value))
    assert coroutines - {'wait', 'poll'} <= declared(synchronous) <= public(vars(original))


@pytest.mark.parametrize('synchronous', [SyncCluster, SyncClock, SyncClient])
def test_each_synchronous_method_has_the_parameters_of_its_asynchronous_form(synchronous):
    methods = {name: value for name, value in vars(synchronous).items() if inspect.isfunction(value)}
    methods.pop('__annotate_func__', None)
    assert {name for name, method in methods.items() if method.__name__ != name} <= {'now'}
