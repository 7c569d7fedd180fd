"""When an informer resumes its watch, and when it lists again because the store may have gone back. Time is virtual."""

import asyncio

import pytest

from kclient.errors import failure, from_status
from kclient.informer import Informer
from kclient.model import ObjectList, WatchEvent
from kclient.progress import Progress
from kclient.reflector import INITIAL_END, Begin, Commit, Put
from kcore import tasks
from kcore.meta.gvk import CONFIGMAPS
from kcore.sim import World

TOO_LARGE = failure(504, 'Timeout', 'behind') | {'details': {'causes': [{'reason': 'ResourceVersionTooLarge'}]}}
UNREACHABLE = failure(503, 'ServiceUnavailable', 'no server answers')
BUSY = failure(429, 'TooManyRequests', 'later')


class Servers:
    """Answers each watch by the next step: a header of runs, a refusal, or a header and an error event."""

    def __init__(self, env, steps):
        self.env = env
        self.progress = Progress()
        self.failing_since = {}
        self.steps = list(steps)
        self.lists = 0

    async def list(self, *_, **__):
        self.lists += 1
        return ObjectList([], '9')

    async def watch(self, *_, initial_events, continuity, **__):
        self.lists += initial_events
        if not self.steps:
            await asyncio.Event().wait()
        step = self.steps.pop(0)
        if isinstance(step, dict):
            raise from_status(step)
        header, error = (step, None) if isinstance(step, str) else step
        continuity.opened(header)
        if initial_events:
            yield WatchEvent('BOOKMARK', {'metadata': {'resourceVersion': '9', 'annotations': {INITIAL_END: 'true'}}})
        if error:
            yield WatchEvent('ERROR', error)
        raise from_status(UNREACHABLE)  # the connection breaks


CASES = {
    'the same run': (['a', UNREACHABLE, 'a'], False),
    'a failover to a run that knows the last one': (['a', 'b,a', 'c,b'], False),
    'a run that does not know the last one': (['a', 'b,c'], True),
    'a run that knows only an earlier one': (['a', 'b,a', 'c,a'], True),
    'a server that names no run after one that did': (['a', ''], True),
    'a failover between servers that name no run': (['', '', ''], False),
    'a failover from such a server to a newer one': (['', 'a'], False),
    'an outage of servers that name no run': (['', UNREACHABLE], True),
    'such a server that is busy': (['', BUSY, ''], False),
    'a refusal of the version as too large': (['a', TOO_LARGE], True),
    'an event that calls the version too large': (['a', ('a', TOO_LARGE)], True),
    'another timeout': (['a', failure(504, 'Timeout', 'slow'), 'a'], False),
}


@pytest.mark.parametrize(('steps', 'lists_again'), CASES.values(), ids=CASES)
def test_an_informer_lists_again_only_if_the_store_may_have_gone_back(steps, lists_again):
    world = World(1)
    servers = Servers(world.host('client').env, steps)

    async def follow():
        running = tasks.start_detached('informer', Informer(servers, CONFIGMAPS).run())
        await asyncio.sleep(30)
        await tasks.stop(running)

    world.run(follow())
    assert (servers.steps, servers.lists) == ([], 1 + lists_again)


def config(name, version, value):
    return {'metadata': {'name': name, 'uid': name, 'resourceVersion': version}, 'data': {'v': value}}


def test_a_list_from_an_older_store_replaces_newer_versions_and_other_content_of_the_same_version():
    informer = Informer(None, CONFIGMAPS)
    lost = config('kept', '3', 'same'), config('older', '9', 'lost'), config('twin', '7', 'lost')
    informer.apply([Begin(), *map(Put, lost), Commit('9')])
    calls = []
    informer.on_later_change(lambda _, new: calls.append((new['metadata']['name'], new['data']['v'])))
    informer.on_relist(lambda: calls.append('relisted'))
    now = config('kept', '3', 'same'), config('older', '4', 'back'), config('twin', '7', 'other')
    informer.apply([Begin(), *map(Put, now), Commit('7')])
    assert calls == [('older', 'back'), ('twin', 'other'), 'relisted']
    assert informer.seen_revision == 7
