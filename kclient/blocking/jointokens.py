"""Join tokens, and the public description of a cluster that they sign.

A token is a Secret of kube-system. Beside it the cluster describes itself in the ConfigMap kube-public/cluster-info,
which is public and signed with each token, so that a token's holder can authenticate the cluster.
Source: kubeadm's bootstrap token phase, cluster-bootstrap/token/api.
"""

import base64
import secrets
import string
import sys
from collections.abc import Iterable, Sequence
from datetime import timedelta

from kclient.blocking.errors import CommandError
from kclient.blocking.grants import PUBLIC_INFO
from kclient.blocking.http import Http
from kclient.errors import ApiError
from kcore.contracts.jointoken import SIGNATURE_PREFIX, detached_signature
from kcore.env import Env
from kcore.meta.objects import Obj
from kcore.meta.times import format_time

TOKEN_ALPHABET = string.ascii_lowercase + string.digits
TOKEN_SECRETS_PATH = '/api/v1/namespaces/kube-system/secrets'  # noqa: S105 — no secret
CLUSTER_INFO_PATH = '/api/v1/namespaces/kube-public/configmaps'
TYPE = 'bootstrap.kubernetes.io/token'
ROSTER_ENTRY = 'kubeling-roster'
"""The entry of cluster-info that only clusters of `kctl server` have; see `kubeling.cluster.machines.roster`."""
TOKEN_TTLS = {'agent': '24h', 'server': '2h'}


def new_token(lasts_s: float, description: str) -> tuple[str, Obj]:
    """A bootstrap token and its Secret."""
    number, secret = (''.join(secrets.choice(TOKEN_ALPHABET) for _ in range(length)) for length in (6, 16))
    data = {
        'token-id': number,
        'token-secret': secret,
        'description': description,
        'usage-bootstrap-authentication': 'true',
        'usage-bootstrap-signing': 'true',
    }
    if lasts_s:
        data['expiration'] = format_time(Env.real().clock.wall() + timedelta(seconds=lasts_s))
    return f'{number}.{secret}', {
        'apiVersion': 'v1',
        'kind': 'Secret',
        'type': TYPE,
        'metadata': {'name': f'bootstrap-token-{number}', 'namespace': 'kube-system'},
        'stringData': data,
    }


def token_secrets(http: Http) -> list[Obj]:
    return http.get(TOKEN_SECRETS_PATH, {'fieldSelector': f'type={TYPE}'}).get('items') or []


def publish_cluster_info(http: Http, signers: Iterable[Obj] = ()) -> None:
    """Write the cluster's current description to cluster-info. Raises CommandError, ApiError.

    signers: Secrets of tokens that sign in the same write, so that they work without a gap.
    """
    content = public_kubeconfig(http.config.servers, http.config.ca_data)
    data = {'kubeconfig': content}
    for secret in signers:
        if field_of(secret, 'usage-bootstrap-signing') == 'true':
            number = field_of(secret, 'token-id')
            data[SIGNATURE_PREFIX + number] = detached_signature(content, number, field_of(secret, 'token-secret'))
    meta = {'name': 'cluster-info', 'namespace': 'kube-public'}
    if not create_once(http, CLUSTER_INFO_PATH, {'kind': 'ConfigMap', 'metadata': meta, 'data': data}):
        merge = {'Content-Type': 'application/merge-patch+json'}
        http.call('PATCH', f'{CLUSTER_INFO_PATH}/cluster-info', None, {'data': data}, merge)
    for resource, obj in PUBLIC_INFO:
        create_once(http, resource.path('kube-public'), obj)


def public_kubeconfig(servers: Sequence[str], authority: bytes | None) -> str:
    """A kubeconfig without a user: where the cluster is, and whom to trust. Raises CommandError."""
    import yaml  # noqa: PLC0415 — only here

    if authority is None:
        raise CommandError('the kubeconfig names no certificate-authority, so a new node could not tell this cluster')
    data = base64.b64encode(authority).decode()
    clusters = [
        {'name': name, 'cluster': {'server': server, 'certificate-authority-data': data}}
        for name, server in zip(('', *(f'kubeling-{n}' for n in range(2, 99))), servers, strict=False)
    ]
    return str(yaml.safe_dump({'apiVersion': 'v1', 'kind': 'Config', 'clusters': clusters}, sort_keys=False))


def create_once(http: Http, path: str, obj: Obj) -> bool:
    """Create an object. Returns False if it exists already."""
    try:
        http.call('POST', path, None, obj)
    except ApiError as e:
        if e.reason == 'AlreadyExists':
            return False
        print(f'error: {obj["kind"]} {obj["metadata"]["name"]} was not created', file=sys.stderr, flush=True)
        raise
    return True


def field_of(secret: Obj, key: str) -> str:
    return base64.b64decode((secret.get('data') or {}).get(key) or '').decode(errors='replace')
