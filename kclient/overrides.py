"""Chooses a kubeconfig's context, cluster and user, and overrides their fields as kubectl's flags do.

Source: client-go tools/clientcmd/client_config.go (getContext, getAuthInfo, getCluster), rest/url_utils.go.
"""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from kclient.errors import ConfigError
from kclient.kubefile import FILE_FIELDS, Entry, KubeFiles
from kclient.servers import extensions

Overrides = Mapping[str, Mapping[str, Any]]
"""New values for fields of the `context`, the `cluster` and the `user`."""
AUTHORITY_AND_INSECURE = 'specifying a root certificates file with the insecure flag is not allowed'
_TRUST = ('certificate-authority', 'certificate-authority-data', 'insecure-skip-tls-verify')
_DISPLACED = {
    'server': ('tls-server-name',),
    'certificate-authority': _TRUST,
    'insecure-skip-tls-verify': _TRUST,
    'client-certificate': ('client-certificate-data',),
    'client-key': ('client-key-data',),
    'token': ('tokenFile',),
}
"""The fields of an entry that an overridden field makes void."""
_NONE = Entry('', {}, Path('command line'))


def entries_of(files: KubeFiles, context_name: str | None, overrides: Overrides) -> tuple[Entry, Entry, Entry]:
    """The context, the cluster and the user. Raises ConfigError."""
    names, of_cluster, of_user = (dict(overrides.get(kind, {})) for kind in ('context', 'cluster', 'user'))
    context_name = context_name or files.current_context
    if not (context_name or 'cluster' in names or 'server' in of_cluster):
        raise ConfigError(f'{files}: current-context is not set')
    if of_cluster.keys() >= {'certificate-authority', 'insecure-skip-tls-verify'}:
        raise ConfigError(AUTHORITY_AND_INSECURE)
    context = _overridden(files.entry('contexts', context_name) if context_name else _NONE, names)
    cluster_name, user_name = (str(context.body.get(kind) or '') for kind in ('cluster', 'user'))
    cluster = files.entry('clusters', cluster_name) if cluster_name or 'server' not in of_cluster else _NONE
    # A context's user need not exist if flags give the credentials. Without them, kubectl would ask for a password.
    needs_user = 'user' in names or not of_user or any(one.name == user_name for one in files.all('users'))
    user = _overridden(files.entry('users', user_name) if user_name and needs_user else _NONE, of_user)
    if server := of_cluster.get('server'):
        if '://' not in server:
            fields = {**cluster.body, **of_cluster, **user.body}
            has_tls = any(fields.get(name) for name in (*_TRUST, 'client-certificate', 'client-certificate-data'))
            server = f'{"https" if has_tls else "http"}://{server}'
        # The entry's other servers may belong to another cluster than this one.
        of_cluster |= {'server': server, 'extensions': extensions([server])}
    return context, _overridden(cluster, of_cluster), user


def _overridden(entry: Entry, fields: Mapping[str, Any]) -> Entry:
    void = {other for name in fields for other in _DISPLACED.get(name, ())}
    kept = {name: value for name, value in entry.body.items() if name not in void}
    # A flag's path is relative to the working directory, and an entry's to its file.
    new = {name: os.path.abspath(value) if name in FILE_FIELDS else value for name, value in fields.items()}
    return Entry(entry.name, kept | new, entry.file)
