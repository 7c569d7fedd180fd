"""The objects of `kctl create KIND NAME` and `kctl run`. Pure but for the files that are named.

Source: kubectl pkg/cmd/create/*.go, pkg/cmd/run/run.go.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from kcore.meta.objects import Obj
from kctl.verbs.lib import values
from kctl.verbs.lib.errors import CliError

Maker = Callable[[str, Sequence[str], dict[str, Any]], Obj]
"""(name, what follows it, options) → object."""


def make(args: Sequence[str], options: dict[str, Any]) -> Obj:
    """Raises CliError."""
    kind, *rest = args
    if kind == 'cluster':
        raise CliError('a cluster on this machine is made by `kctl cluster up`')
    if kind == 'secret':
        if not rest or rest[0] not in SECRETS:
            raise CliError(f'create secret: one of {", ".join(SECRETS)} is expected, then a name')
        maker, rest = SECRETS[rest[0]], rest[1:]
    else:
        found = MAKERS.get(ALIASES.get(kind, kind))
        if found is None:
            raise CliError(f'`create {kind}` is for kubectl; kctl has `create -f` and {", ".join([*MAKERS, "secret"])}')
        maker = found
    if not rest or (len(rest) > 1 and maker not in (_deployment, _job)):
        raise CliError(f'exactly one NAME is required, got {len(rest)}')
    return maker(rest[0], rest[1:], options)


def _plain(api_version: str, kind: str) -> Maker:
    return lambda name, rest, options: {'apiVersion': api_version, 'kind': kind, 'metadata': {'name': name}}


def _configmap(name: str, rest: Sequence[str], options: dict[str, Any]) -> Obj:
    made = _plain('v1', 'ConfigMap')(name, rest, options)
    for key, value in values.collect(options).items():
        try:
            made.setdefault('data', {})[key] = value.decode()
        except UnicodeDecodeError:
            made.setdefault('binaryData', {})[key] = base64.b64encode(value).decode()
    return made


def _secret(name: str, kind: str, data: dict[str, bytes]) -> Obj:
    encoded = {key: base64.b64encode(value).decode() for key, value in data.items()}
    return {'apiVersion': 'v1', 'kind': 'Secret', 'metadata': {'name': name}, 'type': kind, 'data': encoded}


def _generic(name: str, rest: Sequence[str], options: dict[str, Any]) -> Obj:
    return _secret(name, options['kind'] or 'Opaque', values.collect(options))


def _tls(name: str, rest: Sequence[str], options: dict[str, Any]) -> Obj:
    if not (options['cert'] and options['key']):
        raise CliError('create secret tls: --cert and --key are required')
    pair = {'tls.crt': values.read(Path(options['cert'])), 'tls.key': values.read(Path(options['key']))}
    return _secret(name, 'kubernetes.io/tls', pair)


def _registry(name: str, rest: Sequence[str], options: dict[str, Any]) -> Obj:
    user, password = options['docker_username'], options['docker_password']
    if not user or not password:
        raise CliError('create secret docker-registry: --docker-username and --docker-password are required')
    auth = base64.b64encode(f'{user}:{password}'.encode()).decode()
    entry = {'username': user, 'password': password, 'email': options['docker_email'], 'auth': auth}
    content = {'auths': {options['docker_server']: {k: v for k, v in entry.items() if v}}}
    return _secret(name, 'kubernetes.io/dockerconfigjson', {'.dockerconfigjson': json.dumps(content).encode()})


def _containers(images: Sequence[str], command: Sequence[str]) -> list[Obj]:
    if not images:
        raise CliError('required flag(s) "image" not set')
    if command and len(images) > 1:
        raise CliError('cannot specify multiple --image options and command')
    started = {'command': list(command)} if command else {}
    return [
        {'name': image.rpartition('/')[2].partition(':')[0].partition('@')[0] or 'main', 'image': image, **started}
        for image in images
    ]


def _deployment(name: str, rest: Sequence[str], options: dict[str, Any]) -> Obj:
    labels = {'app': name}
    containers = _containers(options['images'], rest)
    if options['port']:
        containers[0]['ports'] = [{'containerPort': options['port']}]
    template = {'metadata': {'labels': labels}, 'spec': {'containers': containers}}
    spec = {'replicas': options['replicas'], 'selector': {'matchLabels': labels}, 'template': template}
    return {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'metadata': {'name': name, 'labels': labels}, 'spec': spec}


def _job(name: str, rest: Sequence[str], options: dict[str, Any]) -> Obj:
    containers = [{**c, 'name': name} for c in _containers(options['images'], rest)]
    template = {'spec': {'restartPolicy': 'Never', 'containers': containers}}
    return {'apiVersion': 'batch/v1', 'kind': 'Job', 'metadata': {'name': name}, 'spec': {'template': template}}


def pod(name: str, args: Sequence[str], options: dict[str, Any]) -> Obj:
    """Of `kctl run`."""
    labels = dict(text.partition('=')[::2] for text in options['labels'].split(',') if text) or {'run': name}
    container: Obj = {'name': name, 'image': options['image']}
    if args:
        container['command' if options['as_command'] else 'args'] = list(args)
    if options['variables']:
        pairs = [text.partition('=') for text in options['variables']]
        container['env'] = [{'name': name, 'value': value} for name, _, value in pairs]
    if options['port']:
        container['ports'] = [{'containerPort': options['port']}]
    spec = {'restartPolicy': options['restart'], 'containers': [container]}
    return {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': {'name': name, 'labels': labels}, 'spec': spec}


MAKERS: dict[str, Maker] = {
    'namespace': _plain('v1', 'Namespace'),
    'serviceaccount': _plain('v1', 'ServiceAccount'),
    'configmap': _configmap,
    'deployment': _deployment,
    'job': _job,
}
ALIASES = {'ns': 'namespace', 'sa': 'serviceaccount', 'cm': 'configmap', 'deploy': 'deployment'}
SECRETS: dict[str, Maker] = {'generic': _generic, 'tls': _tls, 'docker-registry': _registry}
