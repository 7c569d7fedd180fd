"""The variables of the installing shell that a systemd unit needs, so that the machine works as it did by hand.

`tests/unit/kubeling/cluster/machines/test_service.py` fails when a component reads a variable that is neither kept
nor dismissed.
"""

import os
import ssl

from kcore.settings import Config
from kingress.config import IngressConfig
from kubeling.cluster.settings.components import ENTRY_POINTS

NAMES = frozenset(
    {'DOCKER_AUTH_CONFIG', 'DOCKER_CONFIG', 'REGISTRY_AUTH_FILE', 'XDG_DATA_HOME'}
    | {'LANG', 'LC_ALL', 'TZ', 'TMPDIR', 'REQUESTS_CA_BUNDLE', 'CURL_CA_BUNDLE'}
)
"""The variables that components, Python, and pip for `venv:` images read."""


def kept() -> dict[str, str]:
    """The variables to keep.

    Settings and proxies count in any case. See `kcore.settings` and urllib's `getproxies`.
    """
    configs: list[type[Config]] = [IngressConfig, *(entry.load()[1] for entry in ENTRY_POINTS.values())]
    prefixes = ('PIP_', *(config.env_prefix for config in configs))
    openssl = ssl.get_default_verify_paths()
    names = NAMES | {openssl.openssl_cafile_env, openssl.openssl_capath_env}
    return {
        name: value
        for name, value in sorted(os.environ.items())
        if name.isidentifier()
        and (name in names or name.upper().startswith(prefixes) or name.upper().endswith('_PROXY'))
    }
