"""Scenarios: a pod, the objects beside it, and the steps of a client. `scenarios/README.md` describes their form."""

import hashlib
import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from kcore.meta.objects import Obj

FOLDER = Path(__file__).with_name('scenarios')
POD = 'subject'
MAIN = 'main'
MARK = '### '
"""Begins the lines with which the standard program structures its log."""
WAITING = f'{MARK}waiting'
PROBES = ('startupProbe', 'readinessProbe', 'livenessProbe')
PROBE_DEFAULTS = {'periodSeconds': 1, 'timeoutSeconds': 20}
"""Probes answer soon, and a busy machine does not make them time out."""
MOUNT_FIELDS = ('readOnly', 'subPath', 'subPathExpr', 'mountPropagation', 'recursiveReadOnly')
SCENARIO_FIELDS = ('pod', 'metadata', 'init', 'others', 'objects', 'steps', 'watch', 'tries', 'depends', 'simulated')
COMMON_OBJECTS = (
    {'kind': 'ConfigMap', 'metadata': {'name': 'settings'}, 'data': {'color': 'blue', 'run.sh': '#!/bin/sh\necho ran'}},
    {'kind': 'Secret', 'metadata': {'name': 'login'}, 'stringData': {'user': 'ada', 'word': 'open'}},
)
"""Objects that exist in every scenario that names them."""


@dataclass(frozen=True)
class Scenario:
    name: str
    pod: Obj
    objects: list[Obj]
    steps: list[tuple[str, Any]]
    standard: dict[str, list[str]]
    """The containers that run the standard program, each with the commands that it tries inside."""
    tries: int
    """How often it is played. A scenario with several tries is a race, of which only the rate is compared."""
    depends: str
    """What decides the result besides the node: nothing, `timer`, `probe`, `speed` or `machine`. See the README."""
    simulated: bool
    """Whether the manifest alone decides the result, so that a simulated pod must agree too."""

    @property
    def stays(self) -> bool:
        """Whether all regular containers run until the pod's deletion, a failed probe, `finish` or `fail`."""
        return all(container['name'] in self.standard for container in self.pod['spec']['containers'])

    @property
    def needs_calm(self) -> bool:
        """Whether a busy node can delay or change the result."""
        return self.depends in ('timer', 'probe', 'speed')

    @property
    def is_tested(self) -> bool:
        """Whether the test suite plays it. It must pass on any machine, however busy that is."""
        return self.depends in ('', 'timer', 'probe')

    @property
    def fingerprint(self) -> str:
        """A checksum that changes when recorded answers no longer apply."""
        text = json.dumps([self.pod, self.objects, self.steps, self.tries], sort_keys=True)
        return hashlib.sha256(text.encode()).hexdigest()[:12]


def written() -> Iterator[Scenario]:
    """The scenarios of all files in `FOLDER`."""
    for file in sorted(FOLDER.glob('*.yaml')):
        for title, description in yaml.safe_load(file.read_text()).items():
            yield build(f'{file.stem}: {title}', description)


def build(name: str, description: Obj) -> Scenario:
    """Expand the short form of a scenario."""
    main = {key: value for key, value in description.items() if key not in SCENARIO_FIELDS}
    regular = {MAIN: main, **description.get('others', {})}
    initial = description.get('init', {})
    everyone = initial | regular
    sources: list[Obj] = []
    spec = {
        'restartPolicy': 'Never',
        'initContainers': [_container(key, short, sources) for key, short in initial.items()],
        'containers': [_container(key, short, sources) for key, short in regular.items()],
        'volumes': [{'name': f'volume-{number}', **source} for number, source in enumerate(sources)],
        **description.get('pod', {}),
    }
    metadata = {'name': POD, 'labels': {'app': POD}, **description.get('metadata', {})}
    named = [obj for obj in COMMON_OBJECTS if f'"{obj["metadata"]["name"]}"' in json.dumps(spec)]
    steps = _steps(description)
    return Scenario(
        name=name,
        pod={'kind': 'Pod', 'metadata': metadata, 'spec': {key: value for key, value in spec.items() if value != []}},
        objects=[*named, *description.get('objects', ())],
        steps=steps,
        standard={key: short.get('inside', []) for key, short in everyone.items() if _is_standard(short)},
        tries=description.get('tries', 1),
        depends=description.get('depends', ''),
        simulated=description.get('simulated', not initial and _needs_no_program(regular, steps)),
    )


def _steps(description: Obj) -> list[tuple[str, Any]]:
    if 'watch' in description:
        return [('until', 'running'), ('wait', description['watch']), ('look', 'now')]
    return [item for step in description.get('steps', [{'look': 'settled'}]) for item in step.items()]


def _is_standard(short: Obj) -> bool:
    return not short.keys() & {'run', 'command', 'args'}


def _needs_no_program(containers: dict[str, Obj], steps: list[tuple[str, Any]]) -> bool:
    of_programs = {'run', 'command', 'args', 'first', 'image', 'lifecycle', *PROBES}
    if any(short.keys() & of_programs for short in containers.values()):
        return False
    return not any(verb in ('exec', 'stream', 'logs', 'fail', 'finish') for verb, _ in steps)


def _container(name: str, short: Obj, sources: list[Obj]) -> Obj:
    """Expand a container. The sources of its volumes are added to `sources`, where equal ones are one volume."""
    container = {key: value for key, value in short.items() if key not in ('run', 'first', 'inside', 'mounts')}
    container |= {'name': name, 'image': f'REGISTRY/twin/{short.get("image", "plain:1")}'}
    if 'run' in short or _is_standard(short):
        script = short.get('run') or _standard_program(short.get('first', ''), short.get('inside', []))
        container['command'] = ['/bin/sh', '-c', script.replace('$', '$$')]  # the kubelet undoes the doubling
    for probe in PROBES:
        if probe in short:
            container[probe] = PROBE_DEFAULTS | short[probe]
    for path, mount in short.get('mounts', {}).items():
        source = {key: value for key, value in mount.items() if key not in MOUNT_FIELDS}
        if source not in sources:
            sources.append(source)
        options = {key: value for key, value in mount.items() if key in MOUNT_FIELDS}
        volume = source.get('name', f'volume-{sources.index(source)}')
        container.setdefault('volumeMounts', []).append({'name': volume, 'mountPath': path, **options})
    return container


def _standard_program(first: str, inside: list[str]) -> str:
    """A script that runs `first`, logs the output and exit code of each command of `inside`, and waits for a signal."""
    lines = ["trap 'exit 0' TERM USR2; trap 'exit 3' USR1", first]
    lines += [f'echo "{MARK}begin"; ( {command} ) 2>&1; echo "{MARK}exit $?"' for command in inside]
    lines += [f'echo "{WAITING}"', 'while :; do sleep 3600 & wait $!; done']
    return '\n'.join(filter(None, lines))
