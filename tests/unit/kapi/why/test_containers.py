"""What `kctl why` reads from the status and the events of one container."""

import pytest

from kapi.history.changes import Ref
from kapi.why.containers import Container
from kcore.meta.gvk import PODS

APP = {'name': 'app', 'image': 'shop:1'}


class Reader:
    """A cluster without other objects, whose containers have written nothing."""

    async def get(self, _ref):
        return None

    async def output(self, *_, **__):
        return []


async def finding(state, events=(), **spec):
    pod = {'spec': {'nodeName': 'n', 'containers': [APP], **spec}}
    container = Container(Reader(), Ref(PODS, 'default', 'p'), pod, {'name': 'app', 'state': state}, events)
    (found,) = [one async for one in container.findings()]
    return found


async def test_a_back_off_that_names_no_cause_is_explained_by_the_event_of_the_failed_pull():
    back_off = 'Back-off pulling image "shop:1"'
    failure = 'Failed to pull image "shop:1": toomanyrequests'
    about = {'fieldPath': 'spec.containers{app}'}
    events = [{'involvedObject': about, 'message': text} for text in (back_off, failure)]
    found = await finding({'waiting': {'reason': 'ImagePullBackOff', 'message': back_off}}, events)
    assert found.details == [failure]
    assert 'The registry limits pulls' in ' '.join(found.advice)


@pytest.mark.parametrize(('fields', 'reason'), [({}, 'Initializing'), ({'restartPolicy': 'Always'}, 'NotReady')])
async def test_a_pod_waits_for_the_end_of_a_running_init_container_but_not_of_a_sidecar(fields, reason):
    found = await finding({'running': {}}, initContainers=[APP | fields], containers=[{'name': 'main'}])
    assert (found.reason, found.severity) == (reason, 'waiting')
