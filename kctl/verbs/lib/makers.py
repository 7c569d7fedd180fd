"""The objects of `kctl create KIND NAME` and `kctl run`. Pure but for the files that are named.

Source: kubectl pkg/cmd/create/*.go, pkg/cmd/run/run.go.
"""

from __future__ import annotations

import base64
import json
import re
import ssl
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import click

from kclient.blocking.errors import CommandError
from kcore.meta.objects import Obj
from kctl.verbs.lib import flags, values
from kubeling.files import read

Maker = Callable[[str, Sequence[str], dict[str, Any]], Obj]
"""A function that builds an object from its name, the arguments after the name, and the options."""


class Form(NamedTuple):
    """One short form of `create`."""

    make: Maker
    options: tuple[str, ...] = ()
    takes_command: bool = False


def form_of(args: Sequence[str]) -> tuple[Form, str, Sequence[str]]:
    """Parse the arguments of `kctl create` into the short form, the object's name, and the command after `--`.

    Raises CommandError.
    """
    kind, *rest = args
    if kind == 'cluster':
        raise CommandError('a cluster on this machine is made by `kctl cluster up`')
    if kind == 'secret':
        if not rest or rest[0] not in SECRETS:
            raise CommandError(f'create secret: one of {", ".join(SECRETS)} is expected, then a name')
        form = SECRETS[rest[0]]
        rest = rest[1:]
    elif (found := FORMS.get(ALIASES.get(kind, kind))) is None:
        raise CommandError(f'unknown kind "{kind}"; kctl has `create -f` and {", ".join([*FORMS, "secret"])}')
    else:
        form = found
    command = len(args) - click.get_current_context().meta.get(flags.BEFORE_DASHES, len(args))
    count = len(rest) - command if form.takes_command else len(rest)
    if count != 1:
        raise CommandError(f'exactly one NAME is required, got {count}')
    if not rest[0]:
        raise CommandError('name must be specified')
    return form, rest[0], rest[1:]


def _plain(api_version: str, kind: str, **more: Obj) -> Maker:
    return lambda name, rest, options: {'apiVersion': api_version, 'kind': kind, 'metadata': {'name': name}, **more}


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
    return {'apiVersion': 'v1', 'kind': 'Secret', 'metadata': {'name': name}} | values.given(
        {'type': kind, 'data': encoded}
    )


def _generic(name: str, rest: Sequence[str], options: dict[str, Any]) -> Obj:
    return _secret(name, options['kind'], values.collect(options))


def _tls(name: str, rest: Sequence[str], options: dict[str, Any]) -> Obj:
    if not (options['cert'] and options['key']):
        raise CommandError('key and cert must be specified')
    pair = {'tls.crt': read(Path(options['cert'])), 'tls.key': read(Path(options['key']))}
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(options['cert'], options['key'], password='')
    except ssl.SSLError as e:
        if e.reason in (None, 'KEY_VALUES_MISMATCH', 'NO_START_LINE'):  # others only say that a key is weak
            raise CommandError('--cert and --key must name a certificate and its key, both in PEM') from None
    return _secret(name, 'kubernetes.io/tls', pair)


def _registry(name: str, rest: Sequence[str], options: dict[str, Any]) -> Obj:
    user = options['docker_username']
    password = options['docker_password']
    if not user or not password:
        raise CommandError('create secret docker-registry: --docker-username and --docker-password are required')
    auth = base64.b64encode(f'{user}:{password}'.encode()).decode()
    entry = {'username': user, 'password': password, 'email': options['docker_email'], 'auth': auth}
    content = {'auths': {options['docker_server']: {k: v for k, v in entry.items() if v}}}
    return _secret(
        name,
        'kubernetes.io/dockerconfigjson',
        {'.dockerconfigjson': json.dumps(content, separators=(',', ':')).encode()},
    )


def _containers(images: Sequence[str], command: Sequence[str]) -> list[Obj]:
    if not images:
        raise CommandError('required flag(s) "image" not set')
    if command and len(images) > 1:
        raise CommandError('cannot specify multiple --image options and command')
    started = {'command': list(command)} if command else {}
    names = (re.split('[:@]', image.rpartition('/')[2])[0] for image in images)
    return [
        {
            'name': re.sub('[^a-z0-9]+', '-', name.lower()).strip('-') or 'main',
            'image': image,
            'resources': {},
            **started,
        }
        for name, image in zip(names, images, strict=True)
    ]


def _deployment(name: str, rest: Sequence[str], options: dict[str, Any]) -> Obj:
    labels = {'app': name}
    containers = _containers(options['images'], rest)
    if options['port']:
        containers[0]['ports'] = [{'containerPort': options['port']}]
    template = {'metadata': {'labels': labels}, 'spec': {'containers': containers}}
    spec = {'replicas': options['replicas'], 'selector': {'matchLabels': labels}, 'template': template, 'strategy': {}}
    meta = {'name': name, 'labels': labels}
    return {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'metadata': meta, 'spec': spec, 'status': {}}


def _job(name: str, rest: Sequence[str], options: dict[str, Any]) -> Obj:
    """Build a Job. options['source'] is the CronJob of --from."""
    job = {'apiVersion': 'batch/v1', 'kind': 'Job', 'status': {}}
    source = options['source']
    if bool(source) == bool(options['images']):
        raise CommandError('either --image or --from must be specified')
    if not source:
        pod = {'restartPolicy': 'Never', 'containers': [{**_containers(options['images'][-1:], rest)[0], 'name': name}]}
        return {**job, 'metadata': {'name': name}, 'spec': {'template': {'metadata': {}, 'spec': pod}}}
    if source['kind'] != 'CronJob' or rest:
        raise CommandError('--from takes cronjob/NAME, and no command')
    template = source['spec']['jobTemplate']
    owner = {key: source['metadata'][key] for key in ('name', 'uid')}
    given = template.get('metadata') or {}
    meta = {
        'name': name,
        'labels': given.get('labels'),
        'annotations': {'cronjob.kubernetes.io/instantiate': 'manual', **(given.get('annotations') or {})},
        'ownerReferences': [{'apiVersion': 'batch/v1', 'kind': 'CronJob', 'controller': True, **owner}],
    }
    return {**job, 'metadata': values.given(meta), 'spec': template['spec']}


def pod(name: str, args: Sequence[str], options: dict[str, Any]) -> Obj:
    """Build the pod of `kctl run`."""
    variables = [values.pair(text, 'env') for text in options['variables']]
    container = {
        'image': options['image'],
        'imagePullPolicy': options['image_pull_policy'],
        'command' if options['as_command'] else 'args': list(args),
        'env': [values.given({'name': key, 'value': value}) for key, value in variables],
        'ports': options['port'] and [{'containerPort': options['port']}],
    }
    containers = [{'name': name, **values.given(container), 'resources': {}}]
    spec = {'restartPolicy': options['restart'], 'dnsPolicy': 'ClusterFirst', 'containers': containers}
    meta = values.given({'name': name, 'labels': values.pairs(options['labels']) or {'run': name}})
    return {'apiVersion': 'v1', 'kind': 'Pod', 'metadata': meta, 'spec': spec, 'status': {}}


FORMS = {
    'namespace': Form(_plain('v1', 'Namespace', spec={}, status={})),
    'serviceaccount': Form(_plain('v1', 'ServiceAccount')),
    'configmap': Form(_configmap, values.OPTIONS),
    'deployment': Form(_deployment, ('images', 'replicas', 'port'), takes_command=True),
    'job': Form(_job, ('images', 'source'), takes_command=True),
}
ALIASES = {'ns': 'namespace', 'sa': 'serviceaccount', 'cm': 'configmap', 'deploy': 'deployment'}
SECRETS = {
    'generic': Form(_generic, (*values.OPTIONS, 'kind')),
    'tls': Form(_tls, ('cert', 'key')),
    'docker-registry': Form(_registry, ('docker_server', 'docker_username', 'docker_password', 'docker_email')),
}
