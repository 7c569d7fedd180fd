"""Collects etcd's settings from their three sources: flags in Go's syntax, `ETCD_*` variables, and `--config-file`.

Source: etcd's server/etcdmain/config.go and etcd.conf.yml.sample.
"""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from kcore import goflags
from kcore.env import Disk
from kstore.config import StoreConfig
from kstore.standalone import unsupported
from kstore.standalone.flags import EtcdFlags
from kstore.standalone.unsupported import FIXED

SUPPORTED = {name.replace('_', '-'): field for name, field in EtcdFlags.model_fields.items()}
_NATIVE = {name.replace('_', '-') for name in StoreConfig.model_fields}
_SECTIONS = {'client-transport-security': '', 'peer-transport-security': 'peer-'}
_SECTION_KEYS = {
    'allowed-cn': 'client-cert-allowed-cn',
    'allowed-hostname': 'client-cert-allowed-hostname',
    'peer-allowed-cn': 'peer-cert-allowed-cn',
    'peer-allowed-hostname': 'peer-cert-allowed-hostname',
}
"""The keys of those sections whose flags have other names."""
_DURATIONS = (
    'corrupt-check-time',
    'grpc-keepalive-interval',
    'grpc-keepalive-min-time',
    'grpc-keepalive-timeout',
    'watch-progress-notify-interval',
)


class BadFlags(Exception):
    """The settings cannot be used. Each argument is a line that names one."""


def collect(
    argv: Sequence[str], environ: Mapping[str, str], disk: Disk, warn: Callable[[str], None] = lambda line: None
) -> dict[str, str]:
    """The values for `EtcdFlags`. A flag overrides its variable, and a file replaces both. Raises BadFlags.

    warn: gets a line for each setting that is ignored.
    """
    given = _variables(environ) | _flags(argv)
    file = given.get('config-file', ('', ''))[1]
    if file:
        given = _file(Path(file), disk)
    values = {name: value for name, (_, value) in given.items() if value}
    problems = []
    for name, value in values.items():
        label = given[name][0]
        if name in SUPPORTED or unsupported.describes_store(name, value):
            continue
        if harm := unsupported.harm(name, values):
            problems.append(f'{label} is not supported, and cannot be ignored: {harm}')
        elif is_etcds(name):
            warn(f'{label} is ignored' + (f': this store always works as with {FIXED[name]}' if name in FIXED else ''))
        elif file:  # etcd skips the unknown keys of a file, but refuses unknown flags
            warn(f'{label} is unknown and ignored{_tls_consequence(name, values)}')
        elif name in _NATIVE:
            problems.append(f"{label} is a flag of `python -m kstore`, and does not go together with etcd's flags")
        else:
            problems.append(f'{label} is unknown; see `kstore --help`')
    if problems:
        raise BadFlags(*problems)
    return {name.replace('-', '_'): value for name, value in values.items() if name in SUPPORTED}


def _tls_consequence(name: str, values: Mapping[str, str]) -> str:
    """For a key in a section of TLS: whether certificates are required without it. It may be meant to require them."""
    for section, prefix in _SECTIONS.items():
        others = 'peer' if prefix else 'client'
        if name.startswith(f'{section}.') and 'https:' in values.get(f'listen-{others}-urls', ''):
            if f'{prefix}trusted-ca-file' in values:
                return f'; {others}s need a certificate anyway, because of trusted-ca-file'
            return f'; without trusted-ca-file, {others}s need no certificate'
    return ''


def is_etcds(flag: str) -> bool:
    return _name(flag) in SUPPORTED or _name(flag) in unsupported.NAMES


def unknown_variables(environ: Mapping[str, str]) -> list[str]:
    known = {label for label, _ in _variables(environ).values()}
    return sorted(name for name in environ if name.startswith('ETCD_') and name not in known)


def _name(text: str) -> str:
    """A flag's name without `experimental-`. etcd 3.6 drops that prefix, and both spellings are in use."""
    return text.removeprefix('experimental-')


def _flags(argv: Sequence[str]) -> dict[str, tuple[str, str]]:
    """Each flag's name, with the label for messages and the value."""
    found = {}
    try:
        for flag in goflags.parse(argv, _takes):
            name = _name(flag.name)
            if flag.value is None and name in SUPPORTED and not _is_switch(name):
                raise BadFlags(f'{flag.label} needs a value')
            found[name] = flag.label, 'true' if flag.value is None else flag.value
    except goflags.NoFlag as e:
        raise BadFlags(f'{e}. A flag that is true or false takes its value after "="') from None
    return found


def _takes(flag: str, word: str) -> bool:
    """Whether the word after a flag is its value. Only supported flags have values that begin with a dash."""
    name = _name(flag)
    return not (_is_switch(name) or word.startswith('--' if name in SUPPORTED else '-'))


def _is_switch(name: str) -> bool:
    return SUPPORTED[name].annotation is bool if name in SUPPORTED else FIXED.get(name) in ('true', 'false')


def _variables(environ: Mapping[str, str]) -> dict[str, tuple[str, str]]:
    named = ((_name(label[5:].lower().replace('_', '-')), label) for label in environ if label.startswith('ETCD_'))
    return {name: (label, environ[label]) for name, label in named if is_etcds(name)}


def _file(path: Path, disk: Disk) -> dict[str, tuple[str, str]]:
    from kcore import goyaml  # noqa: PLC0415 — few members have a file

    try:
        document = goyaml.load_settings(disk.read(path, goyaml.SETTINGS_BYTES_MAX)) or {}
    except OSError as e:
        raise BadFlags(f'--config-file {path}: {e.strerror}') from None
    except goyaml.ERRORS as e:
        raise BadFlags(goyaml.complaint(e, path)) from None
    if not isinstance(document, dict):
        raise BadFlags(f'{path} is no mapping of flags to values')
    found: dict[str, tuple[str, str]] = {}
    for key, value in document.items():
        if key in _SECTIONS and isinstance(value, dict):
            for inner, item in value.items():
                name = f'{_SECTIONS[key]}{inner}'
                name = _SECTION_KEYS.get(name, name)
                field = f'{key}.{inner}'
                found[name if is_etcds(name) else field] = f'{path}: {field}', _text(item)
        elif key in _SECTIONS and value is not None:
            raise BadFlags(f'{path}: {key} is no mapping')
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
