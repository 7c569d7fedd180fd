"""The settings that protect a cluster or its machine, and which of two values protects more.

No restore and no stranger's file may weaken one of them. Only an option of the owner does.
"""

from collections.abc import Callable, Mapping
from typing import Any

from kcore.contracts.machines import taint_of
from kubeling.cluster.settings.declaration import Value
from kubeling.cluster.settings.model import SETTINGS, ClusterSettings
from kubeling.cluster.settings.overrides import Overrides

Stricter = Callable[[Any, Any], Value]
"""Returns the value that protects more. Where neither does, it returns the first."""
FILES = ('authentication_config', 'authorization_config', 'admission_control_config_file')
"""The settings that name a file of the API server, which does not start without it."""
OF_COMPONENTS: Mapping[str, tuple[str, ...]] = {
    'api': (
        'admission-control-config-file', 'admission-modules', 'anonymous-auth', 'audit-log-maxbackup',
        'audit-log-maxsize', 'audit-log-path', 'audit-policy-file', 'authentication-config', 'authorization-config',
        'authorization-mode', 'authorization-webhook-cache-authorized-ttl-s', 'authorization-webhook-config-file',
        'authorization-webhook-version', 'enable-admission-plugins', 'enable-bootstrap-token-auth', 'machine-programs',
        'service-account-extend-token-expiration',
    ),
    'manager': ('cluster-signing-duration-s',),
    'node': ('machine-programs', 'pod-pids-limit'),
    'store': ('cors', 'gateway', 'host-whitelist'),
}  # fmt: skip
"""The protecting settings that have no option. kubeling.yaml or a variable gives them to the components."""


def protecting_variables(environment: Mapping[str, str]) -> dict[str, str]:
    """The variables that may give such a setting, by their names in upper case."""
    keys = {key.replace('-', '_') for section in OF_COMPONENTS.values() for key in section}
    named = {name.upper(): text for name, text in environment.items() if name.partition('_')[2].lower() in keys}
    return {name: text for name, text in named.items() if name.startswith('K') and (name + text).isprintable()}


def _preferring(safe: Value) -> Stricter:
    return lambda first, second: second if second == safe else first


def _either(first: str, second: str) -> str:
    return first or second


def _authorizers(first: str, second: str) -> str:
    return second if 'AlwaysAllow' in first and 'AlwaysAllow' not in second else first


def _all_taints(first: tuple[str, ...], second: tuple[str, ...]) -> tuple[str, ...]:
    """A Node has one taint of each key and effect."""
    by_kind: dict[tuple[str, str], str] = {}
    for text in (*first, *second):
        taint = taint_of(text)
        by_kind.setdefault((taint['key'], taint['effect']), text)
    return tuple(by_kind.values())


def _common(first: tuple[str, ...], second: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(item for item in first if item in second)


STRICTER: Mapping[str, Stricter] = {
    **dict.fromkeys(FILES, _either),
    'authorization_mode': _authorizers,
    'disable_agent': _preferring(safe=True),
    'insecure_registries': _common,
    'machine_programs': _preferring('refuse'),
    'sandbox': _preferring('namespaces'),
    'stand_in_files': _preferring('own'),
    'stand_in_writes': _preferring('layer'),
    'taints': _all_taints,
    'user_logins': _preferring(safe=False),
}


def tightening(settings: ClusterSettings, other: ClusterSettings) -> Overrides:
    """The changes after which `settings` protect at least as much as `other`."""
    wanted = {name: choose(getattr(settings, name), getattr(other, name)) for name, choose in STRICTER.items()}
    if wanted['authorization_config']:  # the API server refuses both together
        wanted['authorization_mode'] = ''
    return Overrides({name: value for name, value in wanted.items() if value != getattr(settings, name)})


def as_options(given: Overrides) -> list[str]:
    """Settings as a user would write them, such as `--sandbox namespaces`."""
    words = []
    for name, value in given.by_name.items():
        setting = SETTINGS[name]
        if isinstance(value, bool):
            words.append(f'--{setting.option}' if value else f'--no-{setting.option}')
        else:
            items = value if isinstance(value, tuple) else (value,)
            words += [f'--{setting.option} {item}' for item in items if item] or [f"--{setting.option} ''"]
    return words
