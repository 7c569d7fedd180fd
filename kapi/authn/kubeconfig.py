"""The kubeconfig of a webhook. It may have all of upstream's fields, also those that a webhook's client does not use.

Source: client-go tools/clientcmd/api/v1/types.go.
"""

from dataclasses import dataclass
from typing import Annotated, Any


@dataclass(frozen=True, slots=True)
class Cluster:
    server: str = ''
    authority: Annotated[str, 'certificate-authority'] = ''
    authority_data: Annotated[bytes, 'certificate-authority-data'] = b''
    insecure: Annotated[bool, 'insecure-skip-tls-verify'] = False
    server_name: Annotated[str, 'tls-server-name'] = ''
    proxy_url: Annotated[str, 'proxy-url'] = ''
    disable_compression: Annotated[bool, 'disable-compression'] = False
    extensions: Any = None


@dataclass(frozen=True, slots=True)
class Login:
    certificate: Annotated[str, 'client-certificate'] = ''
    certificate_data: Annotated[bytes, 'client-certificate-data'] = b''
    key: Annotated[str, 'client-key'] = ''
    key_data: Annotated[bytes, 'client-key-data'] = b''
    token: str = ''
    token_file: str = ''
    username: str = ''
    password: str = ''
    exec: Any = None
    auth_provider: Annotated[Any, 'auth-provider'] = None
    as_user: Annotated[str, 'as'] = ''
    as_uid: Annotated[str, 'as-uid'] = ''
    as_groups: Annotated[Any, 'as-groups'] = None
    as_user_extra: Annotated[Any, 'as-user-extra'] = None
    extensions: Any = None


@dataclass(frozen=True, slots=True)
class _Context:
    cluster: str = ''
    user: str = ''
    namespace: str = ''
    extensions: Any = None


@dataclass(frozen=True, slots=True)
class _NamedCluster:
    name: str = ''
    cluster: Cluster = Cluster()


@dataclass(frozen=True, slots=True)
class _NamedLogin:
    name: str = ''
    user: Login = Login()


@dataclass(frozen=True, slots=True)
class _NamedContext:
    name: str = ''
    context: _Context = _Context()


@dataclass(frozen=True, slots=True)
class Kubeconfig:
    api_version: str = ''
    kind: str = ''
    clusters: tuple[_NamedCluster, ...] = ()
    users: tuple[_NamedLogin, ...] = ()
    contexts: tuple[_NamedContext, ...] = ()
    current_context: Annotated[str, 'current-context'] = ''
    preferences: Any = None
    extensions: Any = None


def current(file: Kubeconfig) -> tuple[Cluster, Login]:
    """The cluster and the user of a kubeconfig's current context. Raises ValueError, KeyError."""
    for field, items in (('clusters', file.clusters), ('users', file.users), ('contexts', file.contexts)):
        names = [item.name for item in items]
        for index, name in enumerate(names):
            if name in names[:index]:
                raise ValueError(f'{field}[{index}].name: is repeated')
    # Without a current context, the cluster and the user without a name apply.
    context = ({'': _Context()} | {item.name: item.context for item in file.contexts})[file.current_context]
    cluster = {item.name: item.cluster for item in file.clusters}[context.cluster]
    return cluster, {item.name: item.user for item in file.users}.get(context.user, Login())
