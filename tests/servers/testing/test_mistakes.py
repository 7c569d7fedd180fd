"""A test that checks nothing fails: a forgotten `await` or `with`, and a name that matched nothing."""

import asyncio
import inspect
import re
from datetime import timedelta

import pytest

from kcore.meta.gvk import CONFIGMAPS
from kubeling.testing import Cluster, UsageError, run
from kubeling.testing.vocabulary import steps_of
from tests.support.testing.objects import SITES, deployment, obj

BRIEF = {'within': 1}


@pytest.fixture(scope='module')
def web():
    """A snapshot with the Deployment `web`, the Site `blog`, and the ConfigMap `gone` that was deleted."""

    async def main():
        async with Cluster(nodes=1) as cluster:
            site = obj('Site', 'blog', 'example.com/v1', status={'conditions': [{'type': 'Serving'}], 'url': 'u'})
            await cluster.apply(SITES, site, deployment(1), obj('ConfigMap', 'gone', metadata={'labels': {'a': 'b'}}))
            await cluster.delete('cm/gone')
            await cluster.patch('site/blog', {'status': None})
            await cluster.eventually('deployment/web', 'Available')
            return cluster.snapshot()

    return run(main())


def play(snapshot, step, **options) -> None:
    """Run one line of a test. It is awaited if it returns a coroutine."""

    async def main():
        async with Cluster(snapshot=snapshot, **options) as cluster:
            result = step(cluster)
            if inspect.iscoroutine(result):
                await result

    run(main())


def budget(cluster, **selection) -> None:
    with cluster.budget(0, **selection):
        pass


UNMATCHED = {
    "no Deployment named 'wbe' has existed in the namespace 'default'; did you mean 'web'?": lambda c: c.never(
        'deployment/wbe', 'Available', **BRIEF
    ),
    "no Deployment named 'web' has existed in the namespace 'kube-public'": lambda c: c.eventually(
        'deployment/web', 'deleted', namespace='kube-public'
    ),
    "no Pod with the labels app=wbe has existed in the namespace 'default'; did you mean 'app=web'?": lambda c: (
        c.eventually('pods', lambda pods: all(map(bool, pods)), selector='app=wbe')
    ),
    'no Job has existed': lambda c: c.settles('jobs', quiet=1),
    "condition or phase 'Availabel'; did you mean 'Available'?": lambda c: c.never('deploy/web', 'Availabel', **BRIEF),
    "no Deployment has had the condition 'Ready'": lambda c: c.never('deploy/web', 'Ready=False', **BRIEF),
    "no Pod has had the condition or phase 'failed'": lambda c: c.never('pods', 'failed', **BRIEF),
    "no Pod has had the phase 'Faild'": lambda c: c.never('pods', '{.status.phase}=Faild', **BRIEF),
    "no Pod has had the condition 'Redy'": lambda c: c.never(
        'pods', '{.status.conditions[?(@.type=="Redy")].status}=False', **BRIEF
    ),
    "field .spec.replcas; did you mean 'replicas'?": lambda c: c.never('deploy/web', '{.spec.replcas}=0', **BRIEF),
    "field .spec.pausd; did you mean 'paused'?": lambda c: c.patch('deploy/web', {'spec': {'pausd': True}}),
    "KeyError('replcas') every time": lambda c: c.never('deploy/web', lambda d: d['spec']['replcas'] == 0, **BRIEF),
    "'Servng'; did you mean 'Serving'?": lambda c: c.never('site/blog', 'Servng', **BRIEF),
    "no Site has had the field .status.ulr; did you mean 'url'?": lambda c: c.never('sites', '{.status.ulr}', **BRIEF),
    "namespace='defualt' matched nothing": lambda c: c.never('pods', namespace='defualt', **BRIEF),
    "namespace='shop' matched nothing": lambda c: c.list('pods', namespace='shop'),
    "namespace='store' matched nothing": lambda c: c.settles(namespace='store', quiet=1),
    "resource='deploymnets' matched nothing in this test; did you mean 'deployments'?": lambda c: budget(
        c, resource='deploymnets'
    ),
    "resource='pods/stauts' matched nothing": lambda c: c.calls.where(verb='get').where(resource='pods/stauts'),
    "resource='site' matched nothing": lambda c: c.calls.where(resource='site'),
    "name='wbe' matched nothing": lambda c: c.faults.add(name='wbe', status=500),
    "user='*:defualt' matched nothing": lambda c: c.faults.add(user='*:defualt', status=500),
    "user='*:operator' matched nothing": lambda c: budget(c, user='*:operator'),
    "user_agent='kr8s' matched nothing": lambda c: budget(c, user_agent='kr8s'),
    "no pod had the image 'app'; did you mean 'example.com/app:1'?": lambda c: c.image('app', exit_code=1),
}


@pytest.mark.parametrize('message', UNMATCHED)
def test_a_name_that_matched_nothing_fails_the_test(web, message):
    with pytest.raises(AssertionError, match=re.escape(message)):
        play(web, UNMATCHED[message])


@pytest.mark.parametrize('step', [lambda c: c.settles('jobs', quiet=1), lambda c: budget(c, user='nobody')])
def test_the_name_in_the_message_can_be_allowed(web, step):
    with pytest.raises(AssertionError) as failure:
        play(web, step)
    play(web, step, allow_unmatched=re.findall(r"allow_unmatched\('(.*)'\)", str(failure.value)))
    play(web, lambda cluster: cluster.allow_unmatched('*') or step(cluster))


def wrapped():
    return Cluster()


async def test_a_cluster_on_the_loop_of_another_plugin_does_not_run_in_real_time_by_accident():
    with pytest.raises(UsageError, match='would run in real time'):
        await wrapped().__aenter__()


async def test_names_that_could_have_matched_are_accepted(web):
    async with Cluster(snapshot=web) as cluster:
        for target, condition in (
            ('deployment/never-made', 'exists'),
            ('deployment/web', 'ReplicaFailure'),
            ('deployment/web', 'condition=available=False'),
            ('deployment/web', 'deleted'),
            ('deployment/web', '{.metadata.deletionTimestamp}'),
            ('deployment/web', r'{.metadata.labels.example\.com/a}'),
            ('deployment/web', lambda d: d['status']['unavailableReplicas']),
            ('pods', 'Failed'),
            ('pods', '{.status.containerStatuses[0].state.waiting.reason}=CrashLoopBackOff'),
            ('site/blog', 'Degraded'),
            ('site/blog', 'Serving'),
            ('site/blog', '{.status.url}'),
            ('site/blog', 'Later'),
            ('node/node-1', 'Ready=False'),
        ):
            await cluster.never(target, condition, **BRIEF)
        await cluster.patch(
            'deploy/web',
            {'spec': {'paused': False, 'strategy': {'$retainKeys': ['type'], 'type': 'Recreate'}}},
            type='strategic',
        )
        await cluster.eventually('cm/gone', 'deleted')
        await cluster.eventually('cm', 'deleted', selector='a=b')
        budget(cluster, resource=['sites', 'pods/eviction', '*.apps'], name='w*', user='*:default', namespace='later')
        cluster.faults.add(resource='others', name='node-7', user='nobody', status=500)
        cluster.image('unused')
        cluster.image('example.com/app:2')
        await cluster.apply(obj('Namespace', 'later'))
        await cluster.patch('site/blog', {'status': {'phase': 'Later'}})


@pytest.mark.parametrize(
    ('step', 'message'),
    [
        (lambda c: budget(c, resource='Deployment'), "as in RBAC: 'deployments'"),
        (lambda c: c.never('pods', selector='a=(b'), 'unable to parse'),
        (lambda c: c.never('pods/'), 'empty name'),
        (lambda c: c.never(list, selector='a=b'), 'or only a function'),
        (lambda c: c.clock.set(c.clock.now().replace(tzinfo=None) + timedelta(1)), 'needs a time zone'),
    ],
)
def test_an_argument_that_can_match_nothing_is_refused(web, step, message):
    with pytest.raises(UsageError, match=message):
        play(web, step)


@pytest.mark.parametrize(
    ('step', 'message'),
    [
        (lambda c: [c.eventually('deployment/nope', 'Available')], 'eventually() was never awaited'),
        (lambda c: [c.clock.advance('1h')], 'advance() was never awaited'),
        (lambda c: [c.client.delete(CONFIGMAPS, 'a', 'default')], 'delete() was never awaited'),
        (lambda c: c.eventually(lambda: bool(c.list('jobs'))), 'list() was never awaited'),
        (lambda c: c.no_leaks(), 'no_leaks() had no effect'),
        (lambda c: c.budget(0), 'budget() had no effect'),
        (lambda c: c.clock.freeze(), 'freeze() had no effect'),
        (lambda c: c.run(list).__enter__(), 'write `async with` before run()'),
        (lambda c: c.run(list).__await__(), 'write `async with` before run()'),
        (lambda c: c.record().__aenter__(), 'write `with` before record()'),
    ],
)
def test_a_forgotten_await_or_with_fails_the_test(web, step, message):
    with pytest.raises(UsageError, match=re.escape(message)):
        play(web, step)


def test_a_forgotten_with_fails_synchronous_code_too(web):
    with pytest.raises(UsageError, match='had no effect'), Cluster(snapshot=web) as cluster:
        cluster.no_leaks()


def test_another_error_is_kept_and_names_the_forgotten_await(web):
    with pytest.raises(TypeError, match=r'(?s)not subscriptable.*test_mistakes.py:\d+: get\(\) was never awaited'):
        play(web, lambda cluster: cluster.get('deployment/web')['spec'])


async def test_a_call_may_be_awaited_later_or_by_a_task(web):
    async with Cluster(snapshot=web) as cluster:
        calls = [cluster.get('deployment/web'), cluster.list('pods')]
        asyncio.create_task(cluster.never('cm/a')).cancel()
        async with cluster.fork():
            assert inspect.iscoroutinefunction(cluster.get)
        assert all(await asyncio.gather(*calls))


@pytest.mark.parametrize(
    ('path', 'steps'),
    [
        ('.status.conditions[?(@.type=="Ready")].status', ('status', 'conditions', 'status')),
        (r"$.metadata['labels'].a\.b/c", ('metadata', 'labels', 'a.b/c')),
        ('spec.containers[*].*.name', ('spec', 'containers')),
        ('.spec..image', ('spec',)),
    ],
)
def test_a_path_is_checked_up_to_its_first_wildcard(path, steps):
    assert steps_of(path) == steps
