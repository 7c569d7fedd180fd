"""Collects etcd's settings from their three sources: flags in Go's syntax, `ETCD_*` variables, and `--config-file`.

Source: etcd's server/etcdmain/config.go and etcd.conf.yml.sample.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from kcore import goflags
from kcore.env import Disk
from kstore.config import StoreConfig
from kstore.standalone.flags import EtcdFlags

FIXED = {
    'auth-token': 'simple', 'enable-distributed-tracing': 'false', 'max-txn-ops': '128',
    'enable-lease-checkpoint': 'true', 'enable-lease-checkpoint-persist': 'true', 'enable-log-rotation': 'false',
    'enable-v2': 'false', 'initial-corrupt-check': 'true', 'logger': 'zap', 'metrics': 'basic',
    'peer-skip-client-san-verification': 'true', 'pre-vote': 'true', 'proxy': 'off', 'socket-reuse-address': 'true',
    'socket-reuse-port': 'false', 'strict-reconfig-check': 'true', 'tls-min-version': 'TLS1.2',
    'unsafe-no-fsync': 'false',
}  # fmt: skip
"""Flags of etcd that are accepted with the one value that describes this store."""
UNSUPPORTED = frozenset({
    'backend-batch-interval', 'backend-batch-limit', 'backend-bbolt-freelist-type',
    'bootstrap-defrag-threshold-megabytes', 'cipher-suites', 'client-cert-allowed-hostname', 'client-cert-file',
    'client-crl-file', 'client-key-file', 'compact-hash-check-enabled', 'compact-hash-check-time',
    'compaction-batch-limit', 'compaction-sleep-interval', 'debug', 'discovery', 'discovery-fallback',
    'discovery-proxy', 'discovery-srv', 'discovery-srv-name', 'enable-v2v3', 'feature-gates',
    'initial-election-tick-advance',
    'listen-client-http-urls', 'log-format', 'log-package-levels', 'max-learners', 'max-snapshots', 'max-wals',
    'memory-mlock', 'peer-cert-allowed-cn', 'peer-cert-allowed-hostname', 'peer-client-cert-file',
    'peer-client-key-file', 'peer-crl-file', 'self-signed-cert-validity', 'snapshot-catchup-entries',
    'tls-max-version', 'v2-deprecation', 'wal-dir', 'warning-apply-duration',
})  # fmt: skip
"""Flags of etcd that are refused also as variables. Other variables may be no settings: a pod has `ETCD_PORT`."""

SUPPORTED = {name.replace('_', '-'): field for name, field in EtcdFlags.model_fields.items()}
_NATIVE = {name.replace('_', '-') for name in StoreConfig.model_fields}
_SECTIONS = {'client-transport-security': '', 'peer-transport-security': 'peer-'}
_DURATIONS = (
    'corrupt-check-time',
    'grpc-keepalive-interval',
    'grpc-keepalive-min-time',
    'grpc-keepalive-timeout',
    'watch-progress-notify-interval',
)
_BOOLEANS = {'1': 'true', 't': 'true', 'true': 'true', '0': 'false', 'f': 'false', 'false': 'false'}


class BadFlags(Exception):
    """The settings cannot be used. Each argument is a line that names one."""


def collect(argv: Sequence[str], environ: Mapping[str, str], disk: Disk) -> dict[str, str]:
    """The values for `EtcdFlags`. A flag overrides its variable, and a file replaces both. Raises BadFlags."""
    given = _variables(environ) | _flags(argv)
    file = given.get('config-file', ('', ''))[1]
    if file:
        given = _file(Path(file), disk)
    given = {name: (label, value) for name, (label, value) in given.items() if value}
    problems = [f'{label} {why}' for name, (label, value) in given.items() if (why := _problem(name, value))]
    if problems:
        raise BadFlags(*problems)
    return {name.replace('-', '_'): value for name, (_, value) in given.items() if name in SUPPORTED}


def is_etcds(flag: str) -> bool:
    return _name(flag) in {*SUPPORTED, *FIXED, *UNSUPPORTED}


def unknown_variables(environ: Mapping[str, str]) -> list[str]:
    known = {label for label, _ in _variables(environ).values()}
    return sorted(name for name in environ if name.startswith('ETCD_') and name not in known)


def _problem(name: str, value: str) -> str:
    if name in SUPPORTED:
        return ''
    if name in FIXED:
        return '' if _BOOLEANS.get(value.lower(), value) == FIXED[name] else f'is supported only as {FIXED[name]}'
    if name in _NATIVE:
        return "is a flag of `python -m kstore`, and does not go together with etcd's flags"
    return 'is not supported' if name in UNSUPPORTED else 'is unknown or not supported; see `kstore --help`'


def _name(text: str) -> str:
    """A flag's name without `experimental-`. etcd 3.6 drops that prefix, and both spellings are in use."""
    return text.removeprefix('experimental-')


def _flags(argv: Sequence[str]) -> dict[str, tuple[str, str]]:
    """Each flag's name, with the label for messages and the value."""
    found = {}
    try:
        for flag in goflags.parse(argv, lambda name, word: not (_is_switch(_name(name)) or word.startswith('--'))):
            name = _name(flag.name)
            if flag.value is None and name in SUPPORTED and not _is_switch(name):
                raise BadFlags(f'{flag.label} needs a value')
            found[name] = flag.label, 'true' if flag.value is None else flag.value
    except goflags.NoFlag as e:
        raise BadFlags(f'{e}. A flag that is true or false takes its value after "="') from None
    return found


def _is_switch(name: str) -> bool:
    return SUPPORTED[name].annotation is bool if name in SUPPORTED else FIXED.get(name) in _BOOLEANS


def _variables(environ: Mapping[str, str]) -> dict[str, tuple[str, str]]:
    named = ((_name(label[5:].lower().replace('_', '-')), label) for label in environ if label.startswith('ETCD_'))
    return {name: (label, environ[label]) for name, label in named if is_etcds(name)}


def _file(path: Path, disk: Disk) -> dict[str, tuple[str, str]]:
    from kcore import goyaml  # noqa: PLC0415 — few members have a file

    try:
        document = goyaml.load_settings(disk.read(path)) or {}
    except OSError as e:
        raise BadFlags(f'--config-file {path}: {e.strerror}') from None
    except goyaml.ERRORS as e:
        raise BadFlags(goyaml.complaint(e, path)) from None
    if not isinstance(document, dict):
        raise BadFlags(f'{path} is no mapping of flags to values')
    found: dict[str, tuple[str, str]] = {}
    for key, value in document.items():
        if key in _SECTIONS and isinstance(value, dict):
            found |= {f'{_SECTIONS[key]}{k}': (f'{path}: {key}.{k}', _text(v)) for k, v in value.items()}
        else:
            name = _name(str(key))
            is_duration = name in _DURATIONS and isinstance(value, int)  # Go counts it in nanoseconds
            found[name] = f'{path}: {key}', f'{value}ns' if is_duration else _text(value)
    return found


def _text(value: Any) -> str:
    """A value of the file as a flag would have it. No flag takes a mapping or a nested list."""
    if isinstance(value, list):
        items = value
    elif value is None:
        items = []
    else:
        items = [value]
    return ','.join('?' if isinstance(item, dict | list) else str(item) for item in items)
