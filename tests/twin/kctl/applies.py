"""Applies generated pairs of manifests with kubectl and with `kctl`, and compares the output and the objects."""

import io
import itertools
import json
import re
from collections.abc import Iterator, Sequence
from contextlib import closing, redirect_stderr, suppress
from pathlib import Path
from typing import Any

from kclient.blocking.discovery import discover
from kclient.blocking.http import Http
from kclient.errors import ApiError
from kclient.kubeconfig import load
from kcore.env import Env
from kcore.meta.objects import Obj
from kubeling.testing import Cluster
from tests.lab.upstream import SetupError
from tests.support.kctl.verbs.like_kubectl import files, rig
from tests.support.kctl.verbs.like_kubectl.pairs import pair, patch_between
from tests.twin.kctl.differences import Difference, compared, looked_up
from tests.twin.shrink import shrink

BATCH = 200
"""The pairs that go into one file."""
Steps = dict[str, Obj]
"""What one object gets: the manifest `first`, perhaps the patch `between`, and the manifest `next`."""


def of_seeds(seeds: range, folder: Path, tries: int = 0) -> Iterator[Difference]:
    """The differences of some pairs. An unlisted one is made smaller, in at most `tries` further runs."""
    with Cluster(nodes=0, controllers=[]) as cluster:
        cluster.apply(files.WIDGETS)
        env = {'HOME': str(folder), 'KUBECONFIG': str(cluster.kubeconfig), 'PWD': str(folder)}
        with closing(Http(load([cluster.kubeconfig], Env.real()), ())) as http:
            server = _Server(http, env)
            for at in range(0, len(seeds), BATCH):
                batch = [_steps(seed) for seed in seeds[at : at + BATCH]]
                for steps, one in zip(batch, server.compare(batch), strict=True):
                    if one:
                        yield one if one.row else _smallest(server, steps, one, tries)


def _steps(seed: int) -> Steps:
    first, second = pair(seed)
    between = patch_between(seed)
    return {'first': first, **({'between': between} if between else {}), 'next': second}


def _smallest(server: _Server, steps: Steps, difference: Difference, tries: int) -> Difference:
    found = [difference]
    identity = _identity(steps['first'])

    def differs(smaller: Steps) -> bool:
        if 'first' not in smaller or any(_identity(step) != identity for step in smaller.values()):
            return False
        [one] = server.compare([smaller])
        if one and not one.row:
            found.append(one)
        return found[-1] is one

    shrink(steps, differs, tries)
    return found[-1]


def _identity(manifest: Obj) -> tuple[object, ...]:
    return manifest.get('apiVersion'), manifest.get('kind'), manifest.get('metadata', {}).get('name')


class _Server:
    """Gives each run of a program a new namespace."""

    def __init__(self, http: Http, env: dict[str, str]) -> None:
        self._http = http
        self._env = env
        self._catalog = discover(http)
        self._serials = itertools.count(1000)

    def compare(self, batch: Sequence[Steps]) -> list[Difference | None]:
        theirs = self._results(rig.kubectl, batch)
        ours = self._results(rig.kctl, batch)
        if len(batch) == BATCH and sum(bool(result['after first']) for result in theirs) < 0.9 * BATCH:
            raise SetupError('kubectl has stored too few of the manifests for a comparison')
        differences = []
        for steps, there, here in zip(batch, theirs, ours, strict=True):
            text = compared(there, here)
            sent = [f'{name}: {json.dumps(step)}' for name, step in steps.items()]
            differences.append(looked_up('\n'.join([*sent, text])) if text else None)
        return differences

    def _results(self, program: rig.Program, batch: Sequence[Steps]) -> list[dict[str, Any]]:
        """For each object and each apply: the line that was printed, and what is stored afterwards."""
        namespace = f'n{next(self._serials)}'
        self._http.call('POST', '/api/v1/namespaces', None, {'metadata': {'name': namespace}})
        results: list[dict[str, Any]] = [{} for _ in batch]
        for step in ('first', 'next'):
            for steps in batch:
                if step == 'next' and 'between' in steps:
                    self._patch(namespace, steps['between'])
            manifests = [steps[step] for steps in batch if step in steps]
            text = '\n'.join(map(json.dumps, manifests))
            code, out, _err = program(['apply', '-n', namespace, '-f', '-'], text.encode(), self._env)
            printed = dict(re.findall(r'(?m)^\S+/(\S+) (.*)', out.decode()))
            stored = self._stored(namespace, manifests)
            for steps, result in zip(batch, results, strict=True):
                name = steps['first']['metadata']['name']
                result[f'output of {step}'] = printed.get(name)
                result[f'after {step}'] = stored.get(name)
                result[f'exit code of {step} fits the output'] = (code == 0) == (0 < len(printed) == len(manifests))
        return results

    def _patch(self, namespace: str, patch: Obj) -> None:
        kind = 'merge' if patch['kind'] == 'Widget' else 'strategic-merge'
        resource = self._catalog.find_kind(patch['apiVersion'], patch['kind']).resource
        path = resource.path(namespace, patch['metadata']['name'])
        # Some patches are invalid, or cause warnings. Both programs' objects get the same answer.
        with suppress(ApiError), redirect_stderr(io.StringIO()):
            self._http.call('PATCH', path, None, patch, {'Content-Type': f'application/{kind}-patch+json'})

    def _stored(self, namespace: str, manifests: Sequence[Obj]) -> dict[str, Obj]:
        """The objects by their names, without the fields that differ between namespaces."""
        found = {}
        for version, kind in {(manifest['apiVersion'], manifest['kind']) for manifest in manifests}:
            listed = self._http.get(self._catalog.find_kind(version, kind).resource.path(namespace))
            for obj in json.loads(json.dumps(listed['items']).replace(namespace, '$NS')):
                for field in ('uid', 'resourceVersion', 'creationTimestamp', 'managedFields'):
                    obj['metadata'].pop(field, None)
                found[obj['metadata']['name']] = obj
        return found
