"""`kctl create configmap` and `kctl create secret`.

Source: kubectl pkg/cmd/create/create_configmap.go, create_secret*.go.
"""

import base64
import json
import ssl
from pathlib import Path

import click

from kclient.blocking.errors import CommandError
from kcore.meta.gvk import CONFIGMAPS, SECRETS
from kcore.meta.objects import Obj
from kctl.verbs.create.form import Request, form
from kctl.verbs.lib import flags, values
from kctl.verbs.lib.session import Family
from kubeling.files import read_argument_file

DOCKER_CONFIG = '.dockerconfigjson'


@form('configmap', CONFIGMAPS)
@values.options
def configmap(request: Request) -> Obj:
    """Create a ConfigMap: `create configmap app --from-literal=a=b --from-file=conf`."""
    made: Obj = {}
    for key, value in values.collect(request.options).items():
        try:
            made.setdefault('data', {})[key] = value.decode()
        except UnicodeDecodeError:
            made.setdefault('binaryData', {})[key] = base64.b64encode(value).decode()
    return made


def _secret(kind: str, data: dict[str, bytes]) -> Obj:
    return values.given({'type': kind, 'data': {key: base64.b64encode(value).decode() for key, value in data.items()}})


@form('generic', SECRETS)
@values.options
@click.option('--type', 'kind', default='', help='Type of the Secret. Default: Opaque.')
def generic(request: Request) -> Obj:
    """Create a Secret from literals and files: `create secret generic db --from-literal=password=x`."""
    return _secret(request.options['kind'], values.collect(request.options))


@form('tls', SECRETS)
@click.option('--cert', help='File with the certificate.')
@click.option('--key', help='File with the key.')
def tls(request: Request) -> Obj:
    """Create a Secret with a certificate and its key."""
    cert = request.options['cert']
    key = request.options['key']
    if not (cert and key):
        raise CommandError('key and cert must be specified')
    pair = {'tls.crt': read_argument_file(Path(cert)), 'tls.key': read_argument_file(Path(key))}
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(cert, key, password='')
    except ssl.SSLError as e:
        if e.reason in (None, 'KEY_VALUES_MISMATCH', 'NO_START_LINE'):  # others only say that a key is weak
            raise CommandError('--cert and --key must name a certificate and its key, both in PEM') from None
    return _secret('kubernetes.io/tls', pair)


@form('docker-registry', SECRETS)
@click.option('--docker-server', default='https://index.docker.io/v1/', help='Address of the registry.')
@click.option('--docker-username', default='', help='User of the registry.')
@click.option('--docker-password', default='', help="The user's password.")
@click.option('--docker-email', default='', help="The user's email address.")
@click.option('--from-file', 'from_files', multiple=True, callback=flags.listed, help="Docker's config.json instead.")
def registry(request: Request) -> Obj:
    """Create a Secret with the credentials for pulling images."""
    options = request.options
    if files := options['from_files']:
        if len(files) == 1 and '=' not in files[0]:
            files = [f'{DOCKER_CONFIG}={files[0]}']
        data = values.collect({'from_files': files, 'literals': (), 'env_files': ()})
        return _secret('kubernetes.io/dockerconfigjson', data)
    user = options['docker_username']
    password = options['docker_password']
    if not user or not password:
        raise CommandError('create secret docker-registry: --docker-username and --docker-password are required')
    auth = base64.b64encode(f'{user}:{password}'.encode()).decode()
    entry = {'username': user, 'password': password, 'email': options['docker_email'], 'auth': auth}
    content = json.dumps({'auths': {options['docker_server']: values.given(entry)}}, separators=(',', ':'))
    return _secret('kubernetes.io/dockerconfigjson', {DOCKER_CONFIG: content.encode()})


COMMANDS = (configmap, Family('secret', [generic, tls, registry], help='Create a Secret.'))
