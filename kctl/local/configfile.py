"""The configuration file of a data directory: options of the command that starts it, and settings of components.

    node-taint: [dedicated=db:NoSchedule]     an option, named as on the command line
    node: {pods: 250}                         settings of a component, named as in docs/flags.md

The command line and the environment take precedence. Settings reach the components as their environment variables.
The user's own file, in ~/.config/kubeling, has the defaults of a few options for new clusters.
"""

from __future__ import annotations

import difflib
import importlib
import os
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
import orjson

from kcore import goyaml
from kcore.env import Env
from kctl.local.components import ENTRIES, Component
from kctl.local.layout import CONFIG_FILE, PRIVATE, ClusterError, Role

if TYPE_CHECKING:
    from kcore.config import Config

SECTIONS: tuple[Role, ...] = ('store', 'api', 'manager', 'node')
COMMAND_LINE_ONLY = frozenset({'config', 'data-dir', 'from', 'recover', 'trust', 'user-ids'})
PASSED_ON = frozenset({'volume-dir'})
"""Settings whose variable `kctl` turns into a flag."""
USER_KEYS = (
    'pod-network', 'cluster-cidr', 'service-cidr', 'image-sources', 'registry-mirror', 'insecure-registry',
    'kubernetes-version', 'feature-gates', 'runtime-config',
)  # fmt: skip


def apply(ctx: click.Context, data: Path, given: Path | None, env: Env) -> dict[str, Any]:
    """Export the settings, and return the parameters that the file supplies. A given file is remembered by a link.

    Raises ClusterError, OSError.
    """
    own = data / CONFIG_FILE
    if given is not None and given.resolve() == own.resolve():
        given = None
    if given is not None and own.exists() and not own.is_symlink():
        raise ClusterError(f'--config: {own} is the configuration of this directory; move it away first.')
    file = given or own
    content = _read(file, env)
    _refuse_unknown(file, content, (_options(ctx).keys() - COMMAND_LINE_ONLY) | set(SECTIONS))
    found = _parameters(ctx, file, content)
    _export(file, content)
    if given is not None:
        env.disk.mkdir(data)
        own.unlink(missing_ok=True)
        own.symlink_to(given.absolute())
    return found


def user_defaults(ctx: click.Context, given: Mapping[str, Any], env: Env) -> dict[str, Any]:
    """The parameters that the user's own file supplies for a new cluster. Raises ClusterError, OSError.

    Source of its place: the XDG Base Directory Specification.
    """
    folder = os.environ.get('XDG_CONFIG_HOME', '')
    file = Path(folder if os.path.isabs(folder) else os.path.expanduser('~/.config')) / 'kubeling' / CONFIG_FILE
    content = _read(file, env)
    if unknown := content.keys() - {*USER_KEYS}:
        raise ClusterError(f'{file}: unknown key {min(map(str, unknown))}; it may have {", ".join(USER_KEYS)}.')
    found = {name: value for name, value in _parameters(ctx, file, content).items() if given[name] is None}
    if given.get('source'):  # the saved cluster has the others
        return {name: value for name, value in found.items() if name in ('registry_mirrors', 'insecure_registries')}
    if {**given, **found}['pod_network'] != PRIVATE:
        return {name: value for name, value in found.items() if name not in ('pod_range', 'service_range')}
    return found


def _options(ctx: click.Context) -> dict[str, click.Parameter]:
    return {name.removeprefix('--'): p for p in ctx.command.params for name in p.opts}


def _parameters(ctx: click.Context, file: Path, content: dict[str, Any]) -> dict[str, Any]:
    """The values of the file's options, without those that the command line or the environment gives."""
    options, found = _options(ctx), {}
    for key, value in content.items():
        if key not in SECTIONS:
            option, converted = options[key], _converted(ctx, options[key], value, f'{file}: {key}')
            if ctx.get_parameter_source(str(option.name)) is click.core.ParameterSource.DEFAULT:
                found[str(option.name)] = converted
    return found


def export(data: Path, env: Env) -> None:
    """Put the settings of a directory's components into the environment. Raises ClusterError, OSError."""
    _export(data / CONFIG_FILE, _read(data / CONFIG_FILE, env))


def check(data: Path, components: Iterable[Component], env: Env) -> None:
    """Refuse settings that a flag would override. Raises ClusterError; SystemExit for a wrong value."""
    content = _read(data / CONFIG_FILE, env)
    for component in components:
        if component.number == 1 and (section := content.get(component.role)):
            for key in section.keys() - PASSED_ON:
                if f'--{key}' in component.flags:
                    raise ClusterError(f'{data / CONFIG_FILE}: {component.role}.{key} is set by kctl; see its options.')
            _settings(component.role).load(component.flags, prog=f'{data / CONFIG_FILE}: {component.role}')


def _read(file: Path, env: Env) -> dict[str, Any]:
    """Read the configuration file. A dangling link is an error: the cluster would start without its settings."""
    if not os.path.lexists(file):
        return {}
    try:
        content, *more = [d for d in goyaml.load_all(env.disk.read(file)) if d is not None] or [{}]
    except goyaml.ERRORS as e:
        raise ClusterError(f'{goyaml.complaint(e, file)}.') from None
    if more or not isinstance(content, dict):
        raise ClusterError(f'{file} must hold one map of options.')
    return content


def _refuse_unknown(file: Path, keys: Iterable[object], known: Collection[str], within: str = '') -> None:
    for key in keys:
        if key not in known:
            close = ''.join(f'; did you mean {name}?' for name in difflib.get_close_matches(str(key), known, 1))
            raise ClusterError(f'{file}: unknown key {within}{key}{close or "."}')


def _converted(ctx: click.Context, option: click.Parameter, value: Any, where: str) -> Any:
    values = value if option.multiple and isinstance(value, list) else [value]
    if not all(isinstance(one, str | int | float) for one in values):
        raise ClusterError(f'{where} needs {"a list of values" if option.multiple else "one value"}.')
    texts = [_text(one) for one in values]
    try:
        return option.process_value(ctx, (texts or ['']) if option.multiple else texts[0])  # '' clears a saved list
    except click.BadParameter as e:
        raise ClusterError(f'{where}: {e.message}') from None


def _export(file: Path, content: dict[str, Any]) -> None:
    for role in SECTIONS:
        if (section := content.get(role)) is None:
            continue
        if not isinstance(section, dict):
            raise ClusterError(f'{file}: {role} needs a map of settings.')
        settings = _settings(role)
        _refuse_unknown(file, section, [name.replace('_', '-') for name in settings.model_fields], f'{role}.')
        for key, value in section.items():
            if value is None or '\0' in _text(value):
                raise ClusterError(f'{file}: {role}.{key} needs a value.')
            os.environ.setdefault(settings.model_config['env_prefix'] + key.replace('-', '_').upper(), _text(value))


def _text(value: Any) -> str:
    return value if isinstance(value, str) else orjson.dumps(value, option=orjson.OPT_NON_STR_KEYS).decode()


def _settings(role: Role) -> type[Config]:
    module, _, name = ENTRIES[role].config.partition(':')
    settings: type[Config] = getattr(importlib.import_module(module), name)
    return settings
