"""Carries out the actions of a step, and checks its assertions."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from http import HTTPStatus

from kclient.errors import ApiError, NotFound
from kcore.meta.objects import Obj, deleting, name_of
from kubeling.finder.judging.records import Effect
from kubeling.finder.model import Action, Assertion, short
from kubeling.finder.results import Severity
from kubeling.finder.running.cluster import FinderCluster
from kubeling.testing import UsageError


class StepRefused(Exception):
    """The cluster does not accept an action of a step."""


async def attempt(cluster: FinderCluster, action: Action) -> str:
    """Try an action once. Returns what hinders it for now, if anything. Raises StepRefused."""
    try:
        return await _attempt(cluster, action)
    except UsageError as e:
        raise StepRefused(str(e)) from None
    except ApiError as e:
        if e.code >= HTTPStatus.INTERNAL_SERVER_ERROR:  # as when the operator's webhook is down
            return e.message
        raise StepRefused(e.message) from None


async def _attempt(cluster: FinderCluster, action: Action) -> str:
    namespace = action.namespace or None
    if action.verb == 'delete':
        await _delete(cluster, action)
        return ''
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
