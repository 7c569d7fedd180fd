"""What `scripts/chaos --cluster` entrusts to a cluster, and the checks that all of it is still there and right."""

import base64
import contextlib
import re
import threading
from collections.abc import Callable, Iterator
from typing import Any

from kclient.blocking.errors import Unreachable
from kclient.blocking.http import Http
from kclient.errors import ApiError
from tests.lab.cluster import until
from tests.lab.machines import LabError
from tests.support.registry.content import Content, Entry
from tests.support.registry.recipes import shell

REGISTRY_PORT = 5000
IMAGE = f'127.0.0.1:{REGISTRY_PORT}/keeper:1'
CORE = '/api/v1/namespaces/default'
KEEPER = ('sleep', '86401')
CANARY = b'CANARY'
"""A marker in every value, so that a flipped bit can be aimed at values."""
WRITE_PAUSE_S = 0.02
WRITES_PER_CONNECTION = 3
"""The writer then connects again, which may lead it to another API process."""
LINES = 20
VERSIONS = 3


def image() -> Content:
    content = Content()
    layers, config = shell()
    content.image('keeper', '1', [*layers, [Entry('word', CANARY * 1000)]], config=config)
    return content


def _value(name: str) -> str:
    return f'{CANARY.decode()} of {name}'


def _pod(script: str, **spec: Any) -> dict[str, Any]:
    container = {'name': 'main', 'image': IMAGE, 'command': ['sh', '-c', script], **spec.pop('container', {})}
    return {'containers': [container], 'terminationGracePeriodSeconds': 0, **spec}


class Contents:
    """The data that a cluster must keep.

    Each `check_` method yields a sentence for everything that is lost or wrong.
    """

    def __init__(
        self,
        api: Callable[[], contextlib.AbstractContextManager[Http]],
        each_api: Callable[[], contextlib.AbstractContextManager[dict[str, Http]]],
        shell: Callable[[str], str],
    ) -> None:
        """Set up the checks.

        each_api: gives a client of each API process, by the process's name.
        shell:    runs a line on the machine and returns its output.
        """
        self._api = api
        self._each_api = each_api
        self._shell = shell
        self.acknowledged: set[tuple[str, str]] = set()
        self._writes = self._rounds = 0
        self._files = ''
        self.versions: dict[str, set[str]] = {}
        """Objects' earlier versions that the history of each API process has shown."""
        self.lines: set[str] = set()
        """The lines that the log store has shown."""

    def install(self) -> None:
        """Create a StatefulSet whose pod has a file on its volume, and the ConfigMap whose history is checked."""
        mount = {'volumeMounts': [{'name': 'data', 'mountPath': '/data'}]}
        template = {
            'metadata': {'labels': {'app': 'keeper'}},
            'spec': _pod(f'exec {" ".join(KEEPER)}', container=mount),
        }
        claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Mi'}}}
        spec = {'selector': {'matchLabels': {'app': 'keeper'}}, 'template': template, 'serviceName': 'keeper'}
        spec['volumeClaimTemplates'] = [{'metadata': {'name': 'data'}, 'spec': claim}]
        with self._api() as api:
            sets = '/apis/apps/v1/namespaces/default/statefulsets'
            api.call('POST', sets, body={'metadata': {'name': 'keeper'}, 'spec': spec})
            api.call('POST', f'{CORE}/configmaps', body={'metadata': {'name': 'past'}})
        self._in_keeper('dd if=/word of=/data/word conv=fsync status=none')
        self._shell('sync -f disk')  # the new file's directory entry
        self._files = self._digest()

    def write(self, done: threading.Event) -> None:
        """Create ConfigMaps and Secrets until `done`, or until the server is gone."""
        with self._api() as api, contextlib.suppress(Unreachable, OSError):
            while not done.wait(WRITE_PAUSE_S):
                self._writes += 1
                if self._writes % WRITES_PER_CONNECTION == 0:
                    api.close()
                name = f'write-{self._writes}'
                kind, field = ('secrets', 'stringData') if self._writes % 2 else ('configmaps', 'data')
                try:
                    api.call('POST', f'{CORE}/{kind}', body={'metadata': {'name': name}, field: {'v': _value(name)}})
                except ApiError as e:
                    if e.code < 500:
                        raise
                else:
                    self.acknowledged.add((kind, name))

    def check(self) -> list[str]:
        self._rounds += 1
        problems: list[str] = []
        with self._each_api() as clients:
            for process, api in clients.items():
                found = (*self._check_objects(api), *self._check_history(api, process))
                problems += (f'{problem} (at {process})' for problem in found)
        with self._api() as api:
            return [*problems, *self._check_files(), *self._check_logs(api)]

    def _check_objects(self, api: Http) -> Iterator[str]:
        due = set(self.acknowledged)
        for kind in ('configmaps', 'secrets'):
            for item in api.get(f'{CORE}/{kind}')['items']:
                name = item['metadata']['name']
                if name not in ('past', 'kube-root-ca.crt'):
                    due.discard((kind, name))
                    value = _value(name) if kind == 'configmaps' else base64.b64encode(_value(name).encode()).decode()
                    if item.get('data') != {'v': value}:
                        yield f'wrong: {kind}/{name} holds {item.get("data")}'
        yield from (f'lost: {kind}/{name}' for kind, name in sorted(due))

    def _check_history(self, api: Http, process: str) -> Iterator[str]:
        for n in range(VERSIONS):
            key = f'{self._rounds}.{process}.{n}'
            api.call('PUT', f'{CORE}/configmaps/past', body={'metadata': {'name': 'past'}, 'data': {key: _value(key)}})

        def versions() -> list[dict[str, str]]:
            changes = api.get(f'/kubeling/history{CORE}/configmaps/past', {'objects': 'true', 'limit': 1000})['changes']
            found = [change['content'].get('data', {}) for change in changes if change['content']]
            return found if any(key in data for data in found) else []

        found = {pair for data in until('the newest version in the history', versions) for pair in data.items()}
        yield from (f'wrong: the history has {key}: {value}' for key, value in found if value != _value(key))
        before = self.versions.get(process, set())
        self.versions[process] = {key for key, _ in found}
        yield from (f'lost: version {key} of the history' for key in sorted(before - self.versions[process]))

    def _check_files(self) -> Iterator[str]:
        if self._digest() != self._files:
            yield 'wrong: the files of the image or of the volume have changed'

    def _digest(self) -> str:
        paths = 'bin usr/bin usr/lib lib word data/word etc/passwd etc/group'
        return self._in_keeper(f'tar -cf - -C / --sort=name --mtime=@0 --ignore-failed-read {paths}', '| sha256sum')

    def _in_keeper(self, command: str, pipe: str = '') -> str:
        line = f'if kctl exec keeper-0 -- {command} >out 2>err; then cat out {pipe}; echo done; fi'
        try:
            return until('the pod of the StatefulSet', lambda: self._shell(line))
        except LabError as e:
            raise LabError(f'{e}:\n{self._shell("cat err; kctl why pod/keeper-0 2>&1 || true")}') from None

    def _check_logs(self, api: Http) -> Iterator[str]:
        """Check the stored logs, with a new pod that prints numbered lines."""
        name = f'talk-{self._rounds}'
        lines = {f'{name}.{n} {_value(f"{name}.{n}")}' for n in range(LINES)}
        script = '; '.join(f'echo {line}' for line in sorted(lines))
        pod = {'metadata': {'name': name}, 'spec': _pod(script, restartPolicy='Never')}
        api.call('POST', f'{CORE}/pods', body=pod)

        def stored() -> set[str]:
            query = {'query': '{namespace="default", pod=~"talk-.*"}', 'since': '24h', 'limit': 5000}
            streams = api.get('/loki/api/v1/query_range', query)['data']['result']
            found = {value[1] for stream in streams for value in stream['values']}
            return found if lines <= found else set()

        before = self.lines
        self.lines = until(f'the lines of {name} in the log store', stored)
        api.call('DELETE', f'{CORE}/pods/{name}')
        right = re.compile(rf'(\S+) {CANARY.decode()} of \1')
        yield from (f'wrong: the log store has {line!r}' for line in self.lines if not right.fullmatch(line))
        yield from (f'lost: line {line!r} of the log store' for line in sorted(before - self.lines))
