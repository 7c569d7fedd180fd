"""Credentials from a program that the kubeconfig names (`users[].user.exec`): `aws eks get-token` and the like.

Source: client-go plugin/pkg/client/auth/exec/exec.go, pkg/apis/clientauthentication/v1/types.go.
"""

import base64
import json
import os
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from kclient.errors import ConfigError
from kclient.kubefile import Entry, KubeFiles
from kcore import goyaml
from kcore.meta.times import parse_time

KIND = 'ExecCredential'
VERSIONS = ('client.authentication.k8s.io/v1', 'client.authentication.k8s.io/v1beta1')


@dataclass(frozen=True, slots=True)
class Credential:
    token: str = field(default='', repr=False)
    certificate: bytes | None = None
    key: bytes | None = field(default=None, repr=False)
    ends: datetime | None = None
    """When the program has to be asked again; None: never."""


def ask(files: KubeFiles, user: Entry, cluster: Entry) -> Credential:
    """Run the program of `user` and wait for it. Raises ConfigError."""
    plugin: Mapping[str, Any] = user.body['exec'] or {}
    version = plugin.get('apiVersion')
    command = str(plugin.get('command') or '')
    if version not in VERSIONS:
        raise ConfigError(f'{user.file}: users[].user.exec.apiVersion: {version!r} is none of {", ".join(VERSIONS)}')
    if not command:
        raise ConfigError(f'{user.file}: users[].user.exec.command: a program is expected')
    if '/' in command:
        command = str((user.file.parent / command).absolute())  # a bare name would be looked up in PATH
    interactive = _interactive(plugin, user)
    spec: dict[str, Any] = {'interactive': interactive}
    if plugin.get('provideClusterInfo'):
        spec['cluster'] = _about(files, cluster)
    about = json.dumps({'kind': KIND, 'apiVersion': version, 'spec': spec})
    given = {str(e['name']): str(e.get('value') or '') for e in plugin.get('env') or ()}
    try:
        done = subprocess.run(  # noqa: S603 — the file's owner names the program
            [command, *map(str, plugin.get('args') or ())],
            env={**os.environ, **given, 'KUBERNETES_EXEC_INFO': about},
            stdin=None if interactive else subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            check=False,
        )
    except OSError as e:
        hint = f'\n{plugin["installHint"]}' if plugin.get('installHint') else ''
        raise ConfigError(f'{user.file}: exec: {command}: {e.strerror}{hint}') from e
    if done.returncode:
        raise ConfigError(f'{user.file}: exec: {command} failed with exit code {done.returncode}')
    return _read(done.stdout, version, f'{user.file}: exec: {command}')


def _interactive(plugin: Mapping[str, Any], user: Entry) -> bool:
    """Whether the program gets the terminal."""
    mode = plugin.get('interactiveMode') or 'IfAvailable'
    terminal = sys.stdin is not None and sys.stdin.isatty()
    if mode == 'Always' and not terminal:
        raise ConfigError(f'{user.file}: exec: {plugin["command"]} asks questions, and standard input is no terminal')
    return terminal and mode != 'Never'


def _about(files: KubeFiles, cluster: Entry) -> dict[str, Any]:
    """The cluster description that is passed to the plugin."""
    authority = files.data(cluster, 'certificate-authority')
    kept = ('server', 'tls-server-name', 'insecure-skip-tls-verify', 'proxy-url')
    about = {name: cluster.body[name] for name in kept if cluster.body.get(name)}
    if authority:
        about['certificate-authority-data'] = base64.b64encode(authority).decode()
    for extension in cluster.body.get('extensions') or ():
        if extension.get('name') == 'client.authentication.k8s.io/exec':
            about['config'] = extension.get('extension')
    return about


def _read(answer: bytes, version: str, who: str) -> Credential:
    """Parse the program's JSON or YAML. No error quotes any of it, because it is secret."""
    unusable = f'{who} did not answer with an ExecCredential of {version}'
    try:
        document = goyaml.load(answer)
    except goyaml.ERRORS:
        raise ConfigError(f'{unusable}: its output is neither JSON nor YAML') from None
    if not isinstance(document, dict) or (document.get('kind'), document.get('apiVersion')) != (KIND, version):
        raise ConfigError(f'{unusable}: its output lacks this kind or this apiVersion')
    status = document.get('status')
    if not isinstance(status, dict):
        raise ConfigError(f'{unusable}: its output has no status')
    try:
        ends = parse_time(str(status['expirationTimestamp'])) if status.get('expirationTimestamp') else None
    except ValueError:
        raise ConfigError(f'{unusable}: its expirationTimestamp is no time of RFC 3339') from None
    found = Credential(
        str(status.get('token') or ''),
        str(status.get('clientCertificateData') or '').encode() or None,
        str(status.get('clientKeyData') or '').encode() or None,
        ends,
    )
    if not found.token and not (found.certificate and found.key):
        raise ConfigError(f'{who} gave neither a token nor a certificate with its key')
    return found
