"""ServiceAccount: a pod runs as `default` unless it names another account, and carries that account's token.

The token is a projected volume at the place where in-cluster clients look, unless the pod (first) or the account says
no. A controller makes the `default` account a moment after its namespace, so a pod waits for that one.
Source: plugin/pkg/admission/serviceaccount/admission.go.
"""

import asyncio
import contextlib
from collections.abc import Iterator

import orjson

from kapi.admission.chain import Attributes, Handling, Operation, Phase, Plugin, look_up
from kapi.registry.metadata import generated_name
from kapi.storage.cache import Cache
from kapi.storage.watchers import WatchEnded
from kcore.env import Env
from kcore.meta.objects import Obj, annotations_of, get_path, name_of
from kcore.meta.podrefs import objects_used_by

DEFAULT = 'default'
DEFAULT_WAIT_S = 2.0
"""How long a pod waits for the `default` account of its namespace."""
ACCOUNTS = '/registry/serviceaccounts/'
MOUNT_PATH = '/var/run/secrets/kubernetes.io/serviceaccount'
VOLUME_PREFIX = 'kube-api-access-'
TOKEN_LIFETIME_S = 3_607
"""The lifetime of a pod's default token.

Auditors recognise tokens mounted by default by this odd figure, which is upstream's.
"""
TOKEN_PROJECTION: Obj = {
    'sources': [
        {'serviceAccountToken': {'expirationSeconds': TOKEN_LIFETIME_S, 'path': 'token'}},
        {'configMap': {'name': 'kube-root-ca.crt', 'items': [{'key': 'ca.crt', 'path': 'ca.crt'}]}},
        {
            'downwardAPI': {
                'items': [{'path': 'namespace', 'fieldRef': {'apiVersion': 'v1', 'fieldPath': 'metadata.namespace'}}]
            }
        },
    ],
    'defaultMode': 0o644,
}
"""The default token volume. Nearly every pod has it, so validation recognises it and does not check it again."""
_PROJECTION = orjson.dumps(TOKEN_PROJECTION)
MIRROR = 'kubernetes.io/config.mirror'
ENFORCE_SECRETS = 'kubernetes.io/enforce-mountable-secrets'


class ServiceAccount(Plugin):
    name = 'ServiceAccount'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    resources = frozenset({('', 'pods')})
    subresources = frozenset({'', 'ephemeralcontainers'})
    keeps_defaults = True

    def __init__(self, cache: Cache, env: Env, *, requires_default: bool) -> None:
        self._cache = cache
        self._env = env
        self._requires_default = requires_default

    def handles(self, phase: Phase, a: Attributes) -> Handling:
        """The plugin skips updates, except that it validates those that add ephemeral containers."""
        if a.operation == 'UPDATE' and (phase == 'mutate' or not a.subresource):
            return 'never'
        return super().handles(phase, a)

    async def mutate(self, a: Attributes) -> None:
        if a.obj is None:
            return
        spec = a.obj['spec']
        if _mirror(a.obj):
            _check_mirror(a, spec)
            return
        spec['serviceAccountName'] = spec['serviceAccount'] = spec.get('serviceAccountName') or DEFAULT
        account = await self._account(a, spec)
        if _wants_token(spec, account):
            self._mount(spec)
        if not spec.get('imagePullSecrets') and account.get('imagePullSecrets'):
            spec['imagePullSecrets'] = [dict(s) for s in account['imagePullSecrets']]
        _check_secrets(a, spec, account)

    async def validate(self, a: Attributes) -> None:
        if a.obj is None:
            return
        spec = a.obj['spec']
        if a.old is None and _mirror(a.obj):
            _check_mirror(a, spec)
        elif a.old is None and spec.get('serviceAccountName') == DEFAULT:
            # It may be missing, and `mutate` has waited for the cache.
            entry = self._cache.peek(f'{ACCOUNTS}{a.namespace}/{DEFAULT}')
            _check_secrets(a, spec, entry.obj if entry is not None else {})
        else:
            _check_secrets(a, spec, await self._account(a, spec))

    async def _account(self, a: Attributes, spec: Obj) -> Obj:
        """The pod's ServiceAccount; empty for a `default` account that is missing and not required."""
        name = spec.get('serviceAccountName')
        if not name:
            raise a.forbidden(f'no service account specified for pod {a.namespace}/{a.name}')
        key = f'{ACCOUNTS}{a.namespace}/{name}'
        account = await look_up(self._cache, key)
        if account is None and name == DEFAULT:
            if not self._requires_default:
                return {}
            account = await self._awaited(key)
        if account is None:
            why = f'error looking up service account {a.namespace}/{name}: serviceaccount "{name}" not found'
            raise a.forbidden(why)
        return account

    async def _awaited(self, key: str) -> Obj | None:
        """The account, if it comes within DEFAULT_WAIT_S."""
        watcher = self._cache.subscribe(ACCOUNTS, key, self._cache.revision, None)
        try:
            with contextlib.suppress(TimeoutError, WatchEnded):  # the cache has the answer in both cases
                async with asyncio.timeout(DEFAULT_WAIT_S):
                    while self._cache.peek(key) is None:
                        await watcher.take()
        finally:
            self._cache.unsubscribe(ACCOUNTS, key, watcher)
        return await look_up(self._cache, key)

    def _mount(self, spec: Obj) -> None:
        containers = [*(spec.get('initContainers') or ()), *(spec.get('containers') or ())]
        bare = [c for c in containers if all(m.get('mountPath') != MOUNT_PATH for m in c.get('volumeMounts') or ())]
        if not bare:
            return
        volumes = spec.setdefault('volumes', [])
        volume = next((v for v in volumes if v.get('name', '').startswith(VOLUME_PREFIX)), None)
        if volume is None:
            volume = {'name': generated_name(VOLUME_PREFIX, self._env.rng), 'projected': orjson.loads(_PROJECTION)}
            volumes.append(volume)
        mount = {'name': volume['name'], 'mountPath': MOUNT_PATH, 'readOnly': True}
        for container in bare:
            container.setdefault('volumeMounts', []).append(dict(mount))


def _mirror(pod: Obj) -> bool:
    return MIRROR in (pod['metadata'].get('annotations') or {})


def _check_mirror(a: Attributes, spec: Obj) -> None:
    """Refuse a mirror pod that refers to API objects, because its containers run without the API."""
    if spec.get('serviceAccountName'):
        raise a.forbidden('a mirror pod may not reference service accounts')
    if any(resource == 'secrets' and name for resource, name in objects_used_by(spec, a.name)):
        raise a.forbidden('a mirror pod may not reference secrets')
    projected = [s for v in spec.get('volumes') or () for s in get_path(v, 'projected.sources') or ()]
    if any('serviceAccountToken' in s for s in projected):
        raise a.forbidden('a mirror pod may not use ServiceAccountToken volume projections')


def _check_secrets(a: Attributes, spec: Obj, account: Obj) -> None:
    """Refuse a pod that uses a Secret which its ServiceAccount does not list, if the account enforces that."""
    if annotations_of(account).get(ENFORCE_SECRETS) not in {'1', 't', 'T', 'true', 'True', 'TRUE'}:
        return
    why = f'is not allowed because service account {name_of(account)} does not reference that'
    allowed = {secret.get('name') for secret in account.get('secrets') or ()}
    for user, name in _secrets_used(spec, ephemeral=bool(a.subresource)):
        if name not in allowed:
            raise a.forbidden(f'{user} secret.secretName="{name or ""}" {why} secret')
    allowed = {secret.get('name') for secret in account.get('imagePullSecrets') or ()}
    for i, secret in enumerate(() if a.subresource else spec.get('imagePullSecrets') or ()):
        name = secret.get('name')
        if name not in allowed:
            raise a.forbidden(f'imagePullSecrets[{i}].name="{name or ""}" {why} imagePullSecret')


def _secrets_used(spec: Obj, *, ephemeral: bool) -> Iterator[tuple[str, str | None]]:
    """Each use of a Secret by the pod, as a description and the Secret's name."""
    lists = {'ephemeralContainers': 'ephemeral '} if ephemeral else {'initContainers': 'init ', 'containers': ''}
    for volume in () if ephemeral else spec.get('volumes') or ():
        if 'secret' in volume:
            yield 'volume with', volume['secret'].get('secretName')
    for key, word in lists.items():
        for container in spec.get(key) or ():
            user = f'{word}container {container.get("name")} with'
            for variable in container.get('env') or ():
                ref = get_path(variable, 'valueFrom.secretKeyRef')
                if ref is not None:
                    yield f'{user} envVar {variable.get("name")} referencing', ref.get('name')
            for source in container.get('envFrom') or ():
                if 'secretRef' in source:
                    yield f'{user} envFrom referencing', source['secretRef'].get('name')


def _wants_token(spec: Obj, account: Obj) -> bool:
    for source in (spec, account):
        if source.get('automountServiceAccountToken') is not None:
            return bool(source['automountServiceAccountToken'])
    return True
