"""Ask the API server which manifests it refuses: `python scripts/corpus.py DIRECTORY-OR-FILE…`.

No cluster is needed: a server of its own keeps everything in memory. Definitions, namespaces and what pods refer to
(ServiceAccounts, PriorityClasses, RuntimeClasses) are created first; all else is a dry run with unknown fields refused,
as `kubectl apply` does. Each refusal is a line `file: kind name: reason`; the exit code is 1 if there is one.
"""

import argparse
import contextlib
import http.client
import json
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from kclient.blocking import manifests
from kclient.blocking.errors import CommandError
from kclient.blocking.manifests import Manifest
from kcore.meta.objects import Obj
from tests.lab import guard
from tests.lab.apiserver import Server, serving
from tests.lab.waiting import until_sync

DEFINITION = ('apiextensions.k8s.io/v1', 'CustomResourceDefinition')
CREATED = (
    DEFINITION,
    ('v1', 'Namespace'),
    ('v1', 'ServiceAccount'),
    ('scheduling.k8s.io/v1', 'PriorityClass'),
    ('node.k8s.io/v1', 'RuntimeClass'),
)
"""The kinds that other objects refer to, in the order in which they are created."""
ESTABLISHED_S = 30


class Client:
    """One connection to the server."""

    def __init__(self, server: Server) -> None:
        self._connection = http.client.HTTPSConnection('127.0.0.1', server.port, context=server.tls)
        self._paths: dict[tuple[str, str], tuple[str, bool]] = {}

    def call(self, method: str, path: str, body: Obj | None = None) -> tuple[int, Obj]:
        data = None if body is None else json.dumps(body)
        self._connection.request(method, path, data, {'Content-Type': 'application/json'})
        answer = self._connection.getresponse()
        text = answer.read()
        is_json = answer.getheader('Content-Type', '').startswith('application/json')
        return answer.status, json.loads(text) if is_json else {'message': text.decode()}

    def place(self, api_version: str, kind: str) -> tuple[str, bool] | None:
        """Return the path template of a kind's collection and whether it is namespaced; None if it is not served."""
        if (api_version, kind) not in self._paths:
            base = f'/apis/{api_version}' if '/' in api_version else f'/api/{api_version}'
            status, found = self.call('GET', base)
            for resource in found['resources'] if status == 200 else ():
                if '/' not in resource['name']:
                    where = '/namespaces/{}' if resource['namespaced'] else ''
                    path = f'{base}{where}/{resource["name"]}'
                    self._paths[api_version, resource['kind']] = path, resource['namespaced']
        return self._paths.get((api_version, kind))

    def refusal(self, obj: Obj, *, dry_run: bool) -> str:
        """Create an object, and return why it was refused; empty if it was accepted or exists already."""
        found = self.place(obj['apiVersion'], obj['kind'])
        if found is None:
            return f'no matches for kind "{obj["kind"]}" in version "{obj["apiVersion"]}"'
        path, namespaced = found
        namespace = (obj.get('metadata') or {}).get('namespace') or 'default'
        query = 'fieldManager=corpus&fieldValidation=Strict'
        if dry_run:
            query += '&dryRun=All'
        status, answer = self.call('POST', f'{path.format(namespace) if namespaced else path}?{query}', obj)
        return '' if status < 300 or answer.get('reason') == 'AlreadyExists' else f'{status} {answer["message"]}'


def kind_of(manifest: Manifest) -> tuple[str, str]:
    return manifest.obj['apiVersion'], manifest.obj['kind']


def read(paths: Iterable[Path], refused: Callable[[str, str], None]) -> list[Manifest]:
    """All objects of all files; a file that cannot be read is refused as a whole."""
    found: list[Manifest] = []
    for path in paths:
        below = (p for p in sorted(path.rglob('*')) if p.suffix in manifests.MANIFEST_SUFFIXES and p.is_file())
        for file in below if path.is_dir() else [path]:
            try:
                found += manifests.read([str(file)])
            except CommandError as e:
                refused(str(file), str(e).removeprefix(f'{file}: '))
    return found


def prepare(client: Client, found: Sequence[Manifest]) -> None:
    """Create every namespace that the manifests use or define, with its default ServiceAccount."""
    named = {(m.obj.get('metadata') or {}).get('namespace') or 'default' for m in found}
    defined = {m.name for m in found if kind_of(m) == ('v1', 'Namespace')}
    for name in sorted(named | defined):
        client.call('POST', '/api/v1/namespaces', {'metadata': {'name': name}})
        client.call('POST', f'/api/v1/namespaces/{name}/serviceaccounts', {'metadata': {'name': 'default'}})


def settle(client: Client) -> None:
    """Wait until all definitions are served."""

    def are_served() -> bool:
        _, listed = client.call('GET', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions')
        conditions = [(d.get('status') or {}).get('conditions') or () for d in listed['items']]
        return all(any(c['type'] == 'Established' and c['reason'] != 'Installing' for c in cs) for cs in conditions)

    with contextlib.suppress(TimeoutError):  # the objects of a kind that is not served are then reported
        until_sync(are_served, within_s=ESTABLISHED_S, every_s=0.1, failure=TimeoutError)


def check(client: Client, found: Sequence[Manifest], refused: Callable[[str, str], None]) -> None:
    prepare(client, found)
    first = [m for kind in CREATED for m in found if kind_of(m) == kind]
    rest = [m for m in found if kind_of(m) not in CREATED]
    for batch, dry_run in ((first, False), (rest, True)):
        for manifest in batch:
            why = client.refusal(manifest.obj, dry_run=dry_run)
            if why:
                refused(manifest.source, f'{manifest.obj["kind"]} {manifest.name}: {why}')
        settle(client)


def main() -> int:
    parser = argparse.ArgumentParser(description='Say which manifests the API server refuses, and why.')
    parser.add_argument('paths', nargs='+', type=Path, metavar='DIRECTORY-OR-FILE')
    args = parser.parse_args()
    guard.begin('corpus')
    count: Counter[str] = Counter()

    def refused(source: str, why: str) -> None:
        count['refused'] += 1
        print(f'{source}: {why}')

    found = read(args.paths, refused)
    with tempfile.TemporaryDirectory() as directory, serving('memory://', Path(directory)) as (server, _):
        started = server.cpu_s()
        check(Client(server), found, refused)
        cpu_s = server.cpu_s() - started
    print(f'{len(found)} objects, {count["refused"]} refused; the server took {cpu_s:.1f} s of CPU', file=sys.stderr)
    return 1 if count['refused'] else 0


if __name__ == '__main__':
    sys.exit(main())
