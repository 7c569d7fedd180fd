"""Creating and deleting many pods with slow start, emitting events on their owner, and marking them as disrupted.

Theory: creations go out in batches of 1, 2, 4, …; a batch with a failure is the last one, so that a quota or a broken
admission is met once and not five hundred times. Source: pkg/controller/replicaset/replica_set.go (slowStartBatch).

Irreversible: a workload's pod is deleted after a read of the owner's spec. Its other pods come from the cache.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial

from kclient.confirm import confirm_spec
from kclient.errors import AlreadyExists, ApiError, Conflict, Forbidden, NotFound
from kcontrol.controller import Ctx
from kcore.meta.gvk import PODS, Resource
from kcore.meta.objects import Obj, key_of, name_of, status_of
from kcore.meta.times import format_time

PARALLEL_MAX = 50
"""The most concurrent requests for the pods of one owner."""


@dataclass(frozen=True, slots=True)
class PodEventMessages:
    """The message templates of the owner's events. `{name}` is the pod's name, and `{error}` what went wrong."""

    created: str = 'Created pod: {name}'
    not_created: str = 'Error creating: {error}'
    deleted: str = 'Deleted pod: {name}'
    not_deleted: str = 'Error deleting: {error}'
    expects_namesakes: bool = False
    """Whether a pod of the same name may still exist. AlreadyExists then causes no event."""


PLAIN = PodEventMessages()


class PodWritesFailed(Exception):
    """Some pod writes failed.

    `reason` is that of the owner's ReplicaFailure condition, and `done` counts the successes.
    """

    def __init__(self, reason: str, cause: ApiError, done: int = 0) -> None:
        super().__init__(str(cause))
        self.reason = reason
        self.cause = cause
        self.done = done


async def create_pods(c: Ctx, owner: Obj, pods: Sequence[Obj], words: PodEventMessages = PLAIN) -> list[Obj]:
    """Create pods in growing batches (slow start). Raises PodWritesFailed after the first batch with a failure."""
    made: list[Obj] = []

    async def create(pod: Obj) -> None:
        made.append(await _create(c, owner, pod, words))

    size = 1
    rest = list(pods)
    while rest:
        batch = rest[:size]
        rest = rest[size:]
        errors = await _all([lambda p=p: create(p) for p in batch])
        if errors:
            # A namespace that goes away takes the owner with it: nothing to report, nothing to retry.
            if all(e.has_cause('NamespaceTerminating') for e in errors):
                return made
            raise PodWritesFailed('FailedCreate', errors[0], len(made))
        size = min(size * 2, PARALLEL_MAX)
    return made


async def _create(c: Ctx, owner: Obj, pod: Obj, words: PodEventMessages) -> Obj:
    try:
        made = await c.create(PODS, pod, owner=key_of(owner))
    except ApiError as e:
        expected = isinstance(e, AlreadyExists) and words.expects_namesakes
        if not expected and not (isinstance(e, Forbidden) and e.has_cause('NamespaceTerminating')):
            name = pod['metadata'].get('name', '')
            c.event(owner, 'Warning', 'FailedCreate', words.not_created.format(name=name, error=e))
        raise
    c.event(owner, 'Normal', 'SuccessfulCreate', words.created.format(name=name_of(made)))
    return made


async def delete_pods(
    c: Ctx,
    resource: Resource,
    owner: Obj,
    pods: Sequence[Obj],
    words: PodEventMessages = PLAIN,
    *,
    is_final: bool = False,
) -> None:
    """Delete pods of an owner of the kind `resource`, unless the pod or the owner's spec has changed meanwhile.

    is_final: the caller has already confirmed the deletions and acted on them, so they are made in any case.
    Raises Conflict if the owner has changed, and PodWritesFailed when a deletion failed.
    """
    if pods and not is_final:
        await confirm_spec(c.client, resource, owner)
    errors: list[ApiError] = []
    for at in range(0, len(pods), PARALLEL_MAX):
        batch = pods[at : at + PARALLEL_MAX]
        errors += await _all([partial(_delete, c, owner, pod, words, conditional=not is_final) for pod in batch])
    if errors:
        raise PodWritesFailed('FailedDelete', errors[0])


async def _delete(c: Ctx, owner: Obj, pod: Obj, words: PodEventMessages, *, conditional: bool) -> None:
    try:
        await c.delete(PODS, pod, conditional=conditional, owner=key_of(owner))
    except NotFound, Conflict:
        return  # the pod's event brings the next pass
    except ApiError as e:
        c.event(owner, 'Warning', 'FailedDelete', words.not_deleted.format(name=name_of(pod), error=e))
        raise
    c.event(owner, 'Normal', 'SuccessfulDelete', words.deleted.format(name=name_of(pod)))


def with_disruption(pod: Obj, now: datetime, status: str, **texts: str) -> list[Obj]:
    """The pod's conditions with a new DisruptionTarget. `texts` are its reason and message."""
    target = {'type': 'DisruptionTarget', 'status': status, 'lastTransitionTime': format_time(now), **texts}
    others = [x for x in status_of(pod).get('conditions') or () if x.get('type') != target['type']]
    return [*others, {**target, 'observedGeneration': pod['metadata'].get('generation')}]


async def _all(calls: Sequence[Callable[[], Awaitable[None]]]) -> list[ApiError]:
    """Run the calls concurrently and wait for all. ApiErrors are returned, and other errors are raised."""
    errors: list[ApiError] = []

    async def one(call: Callable[[], Awaitable[None]]) -> None:
        try:
            await call()
        except ApiError as e:
            errors.append(e)

    # Without `return_exceptions`, a write that fails at the moment of a cancellation would hide it.
    for other in filter(None, await asyncio.gather(*map(one, calls), return_exceptions=True)):
        raise other
    return errors
