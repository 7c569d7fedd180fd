"""Grants an operator the rights that its role lacks, so that one search names them all and goes on."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import NamedTuple

from kubeling.finder.judging import health
from kubeling.finder.judging.records import joined
from kubeling.finder.judging.verdicts import needed_rights
from kubeling.finder.model import MARKER, Setup
from kubeling.finder.running.first_run import FirstRun

ROUNDS_MAX = 6
"""How often rights are granted. An operator often stops at the first refusal, so a run may show only one."""
_RBAC = 'rbac.authorization.k8s.io'


class Entitled(NamedTuple):
    """The first run of an operator that has the rights which it needs."""

    first: FirstRun
    granted: tuple[str, ...] = ()
    """The requests that its role does not allow, and that it was allowed for this run."""
    needless: tuple[str, ...] = ()
    """The requests that its role does not allow, and without which it does the same work."""


def entitle(setup: Setup, run_first: Callable[[Setup], FirstRun]) -> Entitled:
    """Make the first run, and repeat it with further rights for as long as the operator lacks some."""
    first = unaided = run_first(setup)
    granted: list[str] = []
    for _ in range(ROUNDS_MAX):
        lacking = [request for request in needed_rights(first.start, first.records) if request not in granted]
        if not lacking:
            break
        granted += lacking
        first = run_first(_granting(setup, first.user, granted))
    if not granted or (not needed_rights(first.start, first.records) and _work(first) == _work(unaided)):
        return Entitled(unaided, needless=tuple(granted))
    # An operator that may create an object, and may not change it, would be blamed for what only this grant has caused.
    all_verbs = [f'* {request.split()[1]}' for request in granted]
    return Entitled(run_first(_granting(setup, first.user, all_verbs)), granted=tuple(granted))


def _granting(setup: Setup, user: str, requests: Sequence[str]) -> Setup:
    """A setup with a further role, which allows requests such as `create secrets`."""
    rules = []
    for request in requests:
        verb, resource = request.split()
        rules.append({'apiGroups': ['*'], 'resources': [resource], 'verbs': [verb]})
        if resource.endswith(('roles', 'rolebindings')):  # nobody may pass on a right that they lack
            rules.append({'apiGroups': [_RBAC], 'resources': ['roles', 'clusterroles'], 'verbs': ['bind', 'escalate']})
    name = f'{MARKER}-granted'
    common: dict[str, object] = {'apiVersion': f'{_RBAC}/v1', 'metadata': {'name': name}}
    binding = {
        'kind': 'ClusterRoleBinding',
        'roleRef': {'apiGroup': _RBAC, 'kind': 'ClusterRole', 'name': name},
        'subjects': [{'apiGroup': _RBAC, 'kind': 'User', 'name': user}],
    }
    objects = (*setup.installation.objects, common | {'kind': 'ClusterRole', 'rules': rules}, common | binding)
    return replace(setup, installation=replace(setup.installation, objects=objects))


def _work(first: FirstRun) -> object:
    """What the operator has achieved in a run, without the names and values that may be random."""
    whole = joined([first.start, *first.records])
    writes = [{write.request for write in record.writes} for record in (first.start, *first.records)]
    trouble = {path for _, path, _ in health.bad_fields(whole.after) | health.complaints(whole.after)}
    return writes, trouble, {problem.kind for problem in whole.problems}
