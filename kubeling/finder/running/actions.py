"""Carries out the actions of a step, and checks its assertions."""

from collections.abc import Sequence
from contextlib import suppress
from http import HTTPStatus

from kclient.errors import ApiError, NotFound
from kcore.contracts.simulation import SCRIPT_PREFIX
from kcore.meta.objects import Obj, annotations_of, deleting, name_of, namespace_of, status_of
from kubeling.finder.judging.records import Effect
from kubeling.finder.model import NO_POD, Action, Assertion, padded, short, target_of
from kubeling.finder.results import Severity
from kubeling.finder.running.cluster import FinderCluster
from kubeling.testing import UsageError

NAME_CHARS_MAX = 253
OWNERS_MAX = 6
"""The longest chain of owners from a pod to its sample."""
_READY = f'{SCRIPT_PREFIX}ready'


class StepRefused(Exception):
    """The cluster does not accept an action of a step."""


async def attempt(cluster: FinderCluster, action: Action) -> str:
    """Try an action once. Returns what hinders it for now, if anything. Raises StepRefused."""
    try:
        return await _attempt(cluster, action)
    except UsageError as e:
        raise StepRefused(str(e)) from None
    except ApiError as e:
        is_panic = 'panic' in e.message
        if e.code >= HTTPStatus.INTERNAL_SERVER_ERROR and not is_panic:  # as when the operator's webhook is down
            return e.message
        raise StepRefused(e.message) from None


async def _attempt(cluster: FinderCluster, action: Action) -> str:
    namespace = action.namespace or None
    match action.verb:
        case 'delete':
            await _delete(cluster, action)
        case 'delete-foreground':
            await cluster.delete_in_foreground(action.target, namespace)
        case 'delete-pod':
            pod = await _pod_of(cluster, action.owner)
            await cluster.delete(f'pod/{name_of(pod)}', namespace=namespace_of(pod))
        case 'set-ready':
            await _set_ready(cluster, action)
        case 'create-longest':
            await _create_longest(cluster, action.body, namespace)
        case _:
            return await _write(cluster, action, namespace)
    return ''


async def _write(cluster: FinderCluster, action: Action, namespace: str | None) -> str:
    if action.verb != 'patch' and not await cluster.serves(action.body):
        raise StepRefused(
            f'it does not serve {action.body["kind"]} in {action.body["apiVersion"]}; add its CRD with -f'
        )
    present = await cluster.list(action.target, namespace=namespace) if '/' in action.target else []
    if action.verb != 'patch' and any(map(deleting, present)):
        return f'{short(action.target)} is still being deleted'
    if action.verb == 'patch' or (action.verb == 'merge' and present):
        is_json = isinstance(action.body, list)
        await cluster.patch(action.target, action.body, namespace=namespace, type='json' if is_json else 'merge')
    else:
        if namespace:
            await cluster.provide_namespace(namespace)
        await cluster.apply(action.body, namespace=namespace)
    return ''


async def _delete(cluster: FinderCluster, action: Action) -> None:
    namespace = action.namespace or None
    found = await cluster.list(action.target, selector=action.selector, namespace=namespace)
    if action.owner:
        found = [obj for obj in found if _has_owner(obj, action.owner)][:1]
    for obj in found:
        with suppress(NotFound):
            await cluster.delete(f'{action.target.partition("/")[0]}/{name_of(obj)}', namespace=namespace)


def _has_owner(obj: Obj, name: str) -> bool:
    return any(owner['name'] == name for owner in obj['metadata'].get('ownerReferences') or ())


async def _pod_of(cluster: FinderCluster, owner: str) -> Obj:
    """The first running pod that descends from an object of this name. The loss of a batch pod may rightly be final."""
    for pod in cluster.stored('pods'):
        if status_of(pod).get('phase') != 'Running' or pod['spec'].get('restartPolicy') != 'Always':
            continue
        generation = [pod]
        for _ in range(OWNERS_MAX):
            if any(_has_owner(obj, owner) for obj in generation):
                return pod
            references = [r for obj in generation for r in obj['metadata'].get('ownerReferences') or ()]
            generation = []
            for reference in references:
                target = target_of(reference | {'metadata': reference})
                generation += await cluster.list(target, namespace=namespace_of(pod))
    raise StepRefused(NO_POD)


async def _set_ready(cluster: FinderCluster, action: Action) -> None:
    if action.body:  # the operator may have replaced the unready pod
        pods = [pod for pod in cluster.stored('pods') if _READY in annotations_of(pod)]
    else:
        pods = [await _pod_of(cluster, action.owner)]
    patch = {'metadata': {'annotations': {_READY: None if action.body else 'false'}}}
    for pod in pods:
        await cluster.patch(f'pod/{name_of(pod)}', patch, namespace=namespace_of(pod), subresource='status')


async def _create_longest(cluster: FinderCluster, sample: Obj, namespace: str | None) -> None:
    """Create a sample with the longest name that its schema and its webhooks accept, which bisection finds."""

    def named(length: int) -> Obj:
        return sample | {'metadata': sample['metadata'] | {'name': padded(name_of(sample), length)}}

    if namespace:
        await cluster.provide_namespace(namespace)
    accepted = len(name_of(sample))
    refused = NAME_CHARS_MAX + 1
    while refused - accepted > 1:
        middle = (accepted + refused) // 2
        if await cluster.accepts(named(middle), namespace):
            accepted = middle
        else:
            refused = middle
    if accepted == len(name_of(sample)):
        raise StepRefused('no longer name is accepted')
    await cluster.apply(named(accepted), namespace=namespace)


async def unmet(cluster: FinderCluster, assertions: Sequence[Assertion]) -> list[Effect]:
    """An effect for each assertion that does not hold now. Raises UsageError."""
    effects = []
    for assertion in assertions:
        namespace = assertion.namespace or None
        try:
            await cluster.eventually(assertion.target, assertion.condition, within=0, namespace=namespace)
        except AssertionError:
            text = f'{assertion.target} does not meet {assertion.condition}'
            effects.append(Effect(Severity.WRONG_STATE, 'unmet', text, mark=text))
    return effects
