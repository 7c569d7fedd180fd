"""Commands of `kctl` beside kubectl, on one of our clusters. The CPU time is that of the command alone."""

import json
import os
import shutil
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from bench.breadth.rows import USUAL_TARGET, NoPeer, Row, command, cpu_of, sizes
from bench.common import Settings
from bench.control_plane import objects
from kcore import goyaml
from kcore.meta.objects import Obj
from tests.lab import localcluster

SHORT_TARGET, STREAM_TARGET = 1.5, 2.0
LOG_LINES = 100_000


def _manifest(file: Path, items: Sequence[Obj]) -> Path:
    file.write_text('---\n'.join(map(goyaml.dump, items)))
    return file


def _pods(count: int) -> list[Obj]:
    """Pods of a node that does not exist, so that nothing starts them."""
    pods = [objects.pod(n) | {'metadata': {'name': f'shop-{n}', 'namespace': f'of-{count}'}} for n in range(count)]
    for pod in pods:
        del pod['spec']['nodeName']
        pod['spec']['schedulingGates'] = [{'name': 'bench.example.com/never'}]
    return pods


def _deployments(count: int) -> list[Obj]:
    return [objects.deployment(n, 0) for n in range(count)]


def rows(settings: Settings) -> Iterator[Row]:
    kubectl = shutil.which('kubectl', path=settings.programs) or shutil.which('kubectl')
    if not kubectl:
        raise NoPeer('kubectl is not on the PATH')
    version = json.loads(command(kubectl, 'version', '--client', '-ojson'))['clientVersion']['gitVersion']
    with localcluster.cluster('--stores=1', '--nodes=1') as data:
        home = data.parent
        # Both keep their caches in the new home. Without bytecode, the time would be that of compiling.
        prefix = ('env', f'HOME={home}', f'KUBECONFIG={data / "kubeconfig"}', 'PYTHONDONTWRITEBYTECODE=')
        ours = partial(command, *prefix, *localcluster.KCTL)
        theirs = partial(command, *prefix, kubectl)

        def row(name: str, target: float, *words: str | Path) -> Row:
            works = [partial(run, *words) for run in (ours, theirs)]
            return Row(name, *(partial(cpu_of, work, client=True) for work in works), f'kubectl {version[1:]}', target)

        script = f'seq {LOG_LINES}; exec sleep infinity'
        for run, name in ((ours, 'box'), (theirs, 'other')):  # this also fills the caches
            run('run', name, '--image=busybox', '--command', '--', 'sh', '-c', script)
            run('wait', f'pod/{name}', '--for=condition=Ready')
        yield row('version', SHORT_TARGET, 'version')
        yield row('get a pod', SHORT_TARGET, 'get', 'pod', 'box')
        yield row('describe a pod', SHORT_TARGET, 'describe', 'pod', 'box')
        yield row('label a pod', SHORT_TARGET, 'label', 'pod', 'box', 'a=b', '--overwrite')
        yield row('wait for a ready pod', SHORT_TARGET, 'wait', 'pod/box', '--for=condition=Ready')
        yield row('api-resources', SHORT_TARGET, 'api-resources')
        yield row('explain', SHORT_TARGET, 'explain', 'deployment.spec')
        yield row('exec', STREAM_TARGET, 'exec', 'box', '--', 'echo', 'x')
        for lines in sizes(settings, 10, LOG_LINES):
            yield row(f'logs of {lines} lines', SHORT_TARGET, 'logs', 'box', f'--tail={lines}')
        for size, count in sizes(settings, ('1 kB', 1_000), ('30 MB', 30_000_000)):
            (home / 'file').write_bytes(os.urandom(count))
            yield row(f'cp {size} into a pod', STREAM_TARGET, 'cp', home / 'file', f'box:{home}/inside')
            yield row(f'cp {size} out of a pod', STREAM_TARGET, 'cp', f'box:{home}/file', home / 'outside')
        for count, target in sizes(settings, (3, SHORT_TARGET), (200, USUAL_TARGET)):
            ours('create', 'namespace', f'of-{count}')
            ours('wait', f'-nof-{count}', 'serviceaccount/default', '--for=create')
            ours('create', '-f', _manifest(home / 'pods.yaml', _pods(count)))
            for form in ('wide', 'yaml', 'json', 'jsonpath={..image}'):
                yield row(
                    f'get {count} pods -o {form.partition("=")[0]}', target, 'get', 'pods', f'-nof-{count}', f'-o{form}'
                )
        yield row('describe 3 pods', SHORT_TARGET, 'describe', 'pods', '-nof-3')
        for count, target in sizes(settings, (1, SHORT_TARGET), (30, USUAL_TARGET)):
            file = _manifest(home / 'deployments.yaml', _deployments(count))
            ours('apply', '-f', file)
            yield row(f'apply {count} Deployments', target, 'apply', '-f', file)
