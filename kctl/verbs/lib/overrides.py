"""kubectl's global flags that change the connection. Only the verbs that kubectl has too take them.

Our own verbs, such as `cluster delete`, find their cluster by the kubeconfig, and must not ignore a `--server`.
The flags are no options of click, so a verb may have its own flag of the same name, and no start pays for them.
Source: client-go tools/clientcmd/client_config.go (getContext, getAuthInfo, getCluster).
"""

from collections.abc import Mapping
from typing import NamedTuple

KEY = 'kctl.overrides'
"""Key of `click.Context.meta`: the given flags."""
Given = Mapping[str, str]
"""The values of flags, by long name without dashes. A switch has `true` or `false`."""


class Flag(NamedTuple):
    """One global flag."""

    help: str
    section: str = ''
    """The kind of kubeconfig entry whose field of the same name it overrides."""
    is_switch: bool = False


FLAGS = {
    'as-uid': Flag('UID to impersonate.'),
    'cache-dir': Flag('Has no effect, since kctl keeps no cache.'),
    'certificate-authority': Flag('File with the certificate of the CA.', 'cluster'),
    'client-certificate': Flag('File with the client certificate.', 'user'),
    'client-key': Flag('File with the key of the client certificate.', 'user'),
    'cluster': Flag('Name of the kubeconfig cluster to use.', 'context'),
    'disable-compression': Flag('Has no effect, since kctl asks for no compression.', is_switch=True),
    'insecure-skip-tls-verify': Flag("Do not verify the server's certificate.", 'cluster', is_switch=True),
    'request-timeout': Flag('Time limit of each request, such as 30s; 0: none.'),
    'server': Flag('URL of the API server.', 'cluster'),
    'tls-server-name': Flag("Name to expect in the server's certificate.", 'cluster'),
    'token': Flag('Bearer token.', 'user'),
    'user': Flag('Name of the kubeconfig user to use.', 'context'),
    'v': Flag('Log level. From 6 on, each request is printed on standard error.'),
    'warnings-as-errors': Flag('Exit with 1 if the server has sent a warning.', is_switch=True),
}
SHORT = {'-s': 'server', '-v': 'v'}


def name_of(flag: str) -> str:
    """The name in FLAGS of a flag as it is typed; empty if it has none."""
    name = flag[2:] if flag.startswith('--') else SHORT.get(flag, '')
    return name if name in FLAGS else ''


def of_kubeconfig(given: Given) -> dict[str, dict[str, str | bool]]:
    """The overridden fields of the kubeconfig's context, cluster and user. An empty or false value overrides none."""
    fields: dict[str, dict[str, str | bool]] = {}
    for name, value in given.items():
        flag = FLAGS[name]
        if flag.section and value and not (flag.is_switch and value == 'false'):
            fields.setdefault(flag.section, {})[name] = flag.is_switch or value
    return fields
