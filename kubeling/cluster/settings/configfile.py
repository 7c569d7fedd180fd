"""The configuration file of a data directory: options of the command that starts it, and settings of components.

    node-taint: [dedicated=db:NoSchedule]     an option, named as on the command line
    node: {pods: 250}                         settings of a component, named as in docs/flags.md

The command line and the environment take precedence. Settings reach the components as their environment variables.
The user's own file, in ~/.config/kubeling, has the defaults of a few options for new clusters.
Paths are relative to the file that has them.
"""

from __future__ import annotations

import difflib
import importlib
import os
import re
import sys
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, get_args, get_origin

import click
import orjson

from kcore import goyaml
from kcore.env import Env
from kubeling.cluster.settings import configpaths
from kubeling.cluster.settings.components import ENTRIES, Component
from kubeling.cluster.settings.layout import CONFIG_FILE, PRIVATE, ClusterError, Role

if TYPE_CHECKING:
    from kcore.config import Config

SECTIONS: tuple[Role, ...] = ('store', 'api', 'manager', 'node')
COMMAND_LINE_ONLY = frozenset({'config', 'data-dir', 'from', 'recover', 'trust', 'user-ids'})
PASSED_ON = frozenset({'volume-dir'})
"""Settings whose variable `kctl` turns into a flag."""
USER_KEYS = (
    'pod-network',
    'cluster-cidr',
    'service-cidr',
    'image-sources',
    'registry-mirror',
    'insecure-registry',
    'kubernetes-version',
    'feature-gates',
    'runtime-config',
)
_TEXT_SETTINGS = (str, Path, Path | None, tuple[str, ...], tuple[Path, ...], dict[str, str])


class _File(NamedTuple):
    path: Path
    values: dict[str, Any]
    texts: dict[str, Any]
    """The same content, with numbers and booleans as they are written. A name `no` must not become `false`."""


def apply(ctx: click.Context, data: Path, given: Path | None, env: Env) -> dict[str, Any]:
    """Export the settings, and return the parameters that the file supplies. A given file is remembered by a link.

    Raises ClusterError, OSError.
    """
    _refuse_other_encodings(ctx)
    own = data / CONFIG_FILE
    if given is not None and given.resolve() == own.resolve():
        given = None
    if given is not None and own.exists() and not own.is_symlink():
        raise ClusterError(f'--config: {own} is the configuration of this directory; move it away first.')
    if given is None:
        _mention_unused(own)
    file = _read(given or own, env)
    _refuse_unknown(file.path, file.texts, (_options(ctx).keys() - COMMAND_LINE_ONLY) | set(SECTIONS))
    found = _parameters(ctx, file)
    _export(file)
    if given is not None:
        env.disk.mkdir(data)
        own.unlink(missing_ok=True)
        own.symlink_to(given.absolute())
    return found


def _refuse_other_encodings(ctx: click.Context) -> None:
    """Refuse an option that is not UTF-8, since the data directory keeps the options as JSON."""
    for option in ctx.command.params:
        value = ctx.params.get(str(option.name))
        for text in value if isinstance(value, tuple) else [value]:
            if isinstance(text, str) and re.search(r'[\ud800-\udfff]', text):
                raise ClusterError(f'{option.opts[0]} is not UTF-8.')


def _mention_unused(own: Path) -> None:
    """Say that a configuration file in the working directory is not read by itself."""
    here = Path(CONFIG_FILE)
    if not here.is_file() or here.resolve() in (own.resolve(), _user_file().resolve()):
        return
    instead = f'the cluster has {own.resolve()}' if own.exists() else f'`--config {here}` would use it'
    print(f'! {here} in this directory is not read; {instead}.', file=sys.stderr)


def _user_file() -> Path:
    """The user's own file. Source of its place: the XDG Base Directory Specification."""
    folder = os.environ.get('XDG_CONFIG_HOME', '')
    return Path(folder if os.path.isabs(folder) else os.path.expanduser('~/.config')) / 'kubeling' / CONFIG_FILE


def user_defaults(ctx: click.Context, given: Mapping[str, Any], env: Env) -> dict[str, Any]:
    """The parameters that the user's own file supplies for a new cluster. Raises ClusterError, OSError."""
    file = _read(_user_file(), env)
    unknown = file.texts.keys() - {*USER_KEYS}
    if unknown:
        raise ClusterError(f'{file.path}: unknown key {min(unknown)}; it may have {", ".join(USER_KEYS)}.')
    found = {name: value for name, value in _parameters(ctx, file).items() if given[name] is None}
    if given.get('source'):  # the saved cluster has the others
        return {name: value for name, value in found.items() if name in ('registry_mirrors', 'insecure_registries')}
    if {**given, **found}['pod_network'] != PRIVATE:
        return {name: value for name, value in found.items() if name not in ('pod_range', 'service_range')}
    return found


def _options(ctx: click.Context) -> dict[str, click.Parameter]:
    return {name.removeprefix('--'): p for p in ctx.command.params for name in p.opts}


def _parameters(ctx: click.Context, file: _File) -> dict[str, Any]:
    """The values of the file's options, without those that the command line or the environment gives."""
    options = _options(ctx)
    found = {}
    for key in file.texts:
        if key in SECTIONS:
            continue
        name = str(options[key].name)
        converted = _converted(ctx, options[key], key, file)
        if ctx.get_parameter_source(name) is click.core.ParameterSource.DEFAULT:
            found[name] = converted
    return found


def export(data: Path, env: Env) -> None:
    """Put the settings of a directory's components into the environment. Raises ClusterError, OSError."""
    _export(_read(data / CONFIG_FILE, env))


def check(data: Path, components: Iterable[Component], env: Env) -> None:
    """Refuse settings that a flag would override. Raises ClusterError; SystemExit for a wrong value."""
    content = _read(data / CONFIG_FILE, env).texts
    for component in components:
        if component.number == 1 and (section := content.get(component.role)):
            for key in section.keys() - PASSED_ON:
                if f'--{key}' in component.flags:
                    raise ClusterError(f'{data / CONFIG_FILE}: {component.role}.{key} is set by kctl; see its options.')
            _settings(component.role).load(component.flags, prog=f'{data / CONFIG_FILE}: {component.role}')


def _read(path: Path, env: Env) -> _File:
    """Read the configuration file. A dangling link is an error: the cluster would start without its settings."""
    if not os.path.lexists(path):
        return _File(path, {}, {})
    text = env.disk.read(path)
    try:
        values = goyaml.load_settings(text)
        texts = goyaml.load_settings(text, as_text=True)
    except goyaml.ERRORS as e:
        raise ClusterError(f'{goyaml.complaint(e, path)}.') from None
    if not isinstance(values, dict | None):
        raise ClusterError(f'{path} must hold one map of options.')
    return _File(path, values or {}, texts or {})


def _refuse_unknown(file: Path, keys: Iterable[object], known: Collection[str], within: str = '') -> None:
    for key in keys:
        if key not in known:
            close = ''.join(f'; did you mean {name}?' for name in difflib.get_close_matches(str(key), known, 1))
            raise ClusterError(f'{file}: unknown key {within}{key}{close or "."}')


def _converted(ctx: click.Context, option: click.Parameter, key: str, file: _File) -> Any:
    is_text = not isinstance(option.type, click.types.IntParamType | click.types.BoolParamType)
    value = file.texts[key] if is_text else file.values[key]
    values = value if option.multiple and isinstance(value, list) else [value]
    if not all(isinstance(one, str | int | float) and '\0' not in _text(one) for one in values):
        raise ClusterError(f'{file.path}: {key} needs {"a list of values" if option.multiple else "one value"}.')
    is_path = option.metavar in ('DIR', 'FILE') or isinstance(option.type, click.Path)
    texts = [configpaths.anchored(key, _text(one), file.path, is_path=is_path) for one in values]
    try:
        return option.process_value(ctx, (texts or ['']) if option.multiple else texts[0])  # '' clears a saved list
    except click.BadParameter as e:
        raise ClusterError(f'{file.path}: {key}: {e.message}') from None


def _export(file: _File) -> None:
    for role in SECTIONS:
        section = file.texts.get(role)
        if section is None:
            continue
        if not isinstance(section, dict):
            raise ClusterError(f'{file.path}: {role} needs a map of settings.')
        settings = _settings(role)
        types = {name.replace('_', '-'): field.annotation for name, field in settings.model_fields.items()}
        _refuse_unknown(file.path, section, types, f'{role}.')
        for key in section:
            value = section[key] if types[key] in _TEXT_SETTINGS else file.values[role][key]
            if value is None or '\0' in _text(value):
                raise ClusterError(f'{file.path}: {role}.{key} needs a value.')
            variable = settings.model_config['env_prefix'] + key.replace('-', '_').upper()
            os.environ.setdefault(variable, _text(_anchored(key, value, types[key], file.path)))


def _anchored(key: str, value: Any, annotation: Any, file: Path) -> Any:
    """A setting's value with its paths made absolute. A list may be a text with commas. JSON in a text stays."""
    is_path = Path in (annotation, *get_args(annotation)) or key.endswith('-dir')

    def anchor(item: Any) -> Any:
        return configpaths.anchored(key, item, file, is_path=is_path) if isinstance(item, str) else item

    if isinstance(value, list):
        return [anchor(item) for item in value]
    if not (isinstance(value, str) and get_origin(annotation) is tuple):
        return anchor(value)
    if value.lstrip().startswith(('[', '{')):
        return value
    return ','.join(anchor(item.strip()) for item in value.split(','))


def _text(value: Any) -> str:
    return value if isinstance(value, str) else orjson.dumps(value).decode()


def _settings(role: Role) -> type[Config]:
    module, _, name = ENTRIES[role].config.partition(':')
    settings: type[Config] = getattr(importlib.import_module(module), name)
    return settings
