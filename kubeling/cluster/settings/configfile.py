"""The configuration file of a data directory: options of the command that starts it, and settings of components.

    node-taint: [dedicated=db:NoSchedule]     an option, named as on the command line
    node: {pods: 250}                         settings of a component, named as in docs/reference/flags.md

The command line and the environment take precedence. Settings reach the components as their environment variables.
The user's own file, in ~/.config/kubeling, has the defaults of a few options for new clusters.
Paths are relative to the file that has them.
"""

from __future__ import annotations

import contextlib
import difflib
import importlib
import os
import sys
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, get_args, get_origin

import orjson

from kcore import goyaml, presence
from kcore.env import Env
from kcore.env.disk import FileTooLarge
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings import configpaths
from kubeling.cluster.settings.components import ENTRY_POINTS, Component
from kubeling.cluster.settings.layout import API_SERVER, CONFIG_FILE, Role

if TYPE_CHECKING:
    from kcore.settings import Config

SECTIONS: tuple[Role, ...] = ('store', 'api', 'manager', 'node')
PASSED_ON = frozenset({'volume-dir'})
"""Settings whose variable `kctl` turns into a flag."""
_TEXT_SETTINGS = (str, Path, Path | None, tuple[str, ...], tuple[Path, ...], dict[str, str])


class OptionKey(NamedTuple):
    """An option of a command, as a key of the file."""

    name: str
    type: str
    """The type of a value in JSON Schema's words: string, integer or boolean."""
    is_list: bool
    is_path: bool
    choices: tuple[str, ...]
    between: range | None
    help: str


class ConfigFile(NamedTuple):
    path: Path
    values: dict[str, Any]
    texts: dict[str, Any]
    """The same content, with numbers and booleans as they are written. A name `no` must not become `false`."""

    @property
    def options(self) -> list[str]:
        """The keys that are no sections of components."""
        return [key for key in self.texts if key not in SECTIONS]

    def argument(self, key: OptionKey) -> str | list[str]:
        """A key's value as the command line would have it, with absolute paths. Raises ClusterError."""
        value = self.texts[key.name] if key.type == 'string' else self.values[key.name]
        values = value if key.is_list and isinstance(value, list) else [value]
        if not all(isinstance(one, str | int | float) and '\0' not in _text(one) for one in values):
            raise ClusterError(f'{self.path}: {key.name} needs {"a list of values" if key.is_list else "one value"}.')
        texts = [configpaths.anchored(key.name, _text(one), self.path, is_path=key.is_path) for one in values]
        if key.is_list:
            return texts or ['']  # an empty text clears a remembered list
        return texts[0]


@contextlib.contextmanager
def adopted(data: Path, given: Path | None, options: Collection[str], env: Env) -> Iterator[ConfigFile]:
    """Read the given file, or else that of the data directory. Raises ClusterError, OSError.

    Unless the block raises, the settings of components are exported, and a given file is remembered by a link.
    """
    own = data / CONFIG_FILE
    if given is not None and given.resolve() == own.resolve():
        given = None
    if given is not None and presence.exists(own) and not presence.is_symlink(own):
        raise ClusterError(f'--config: {own} is the configuration of this directory; move it away first.')
    if given is None:
        _mention_unused(own)
    file = _read(given or own, env)
    _refuse_unknown(file.path, file.texts, {*options, *SECTIONS})
    yield file
    _export(file)
    if given is not None:
        env.disk.mkdir(data)
        own.unlink(missing_ok=True)
        own.symlink_to(given.absolute())


def _mention_unused(own: Path) -> None:
    """Say that a configuration file in the working directory is not read by itself."""
    here = Path(CONFIG_FILE)
    if not presence.is_file(here) or here.resolve() in (own.resolve(), _user_file().resolve()):
        return
    instead = f'the cluster has {own.resolve()}' if presence.exists(own) else f'`--config {here}` would use it'
    print(f'! {here} in this directory is not read; {instead}.', file=sys.stderr)


def _user_file() -> Path:
    """The user's own file. Source of its place: the XDG Base Directory Specification."""
    folder = os.environ.get('XDG_CONFIG_HOME', '')
    return Path(folder if os.path.isabs(folder) else os.path.expanduser('~/.config')) / 'kubeling' / CONFIG_FILE


def of_user(options: Collection[str], env: Env) -> ConfigFile:
    """Read the user's own file, which may have these options. Raises ClusterError, OSError."""
    file = _read(_user_file(), env)
    unknown = file.texts.keys() - {*options}
    if unknown:
        raise ClusterError(f'{file.path}: unknown key {min(unknown)}; it may have {", ".join(options)}.')
    return file


def export(data: Path, env: Env) -> None:
    """Put the settings of a directory's components into the environment. Raises ClusterError, OSError."""
    _export(_read(data / CONFIG_FILE, env))


def variables(data: Path, env: Env) -> dict[str, str]:
    """The variables that `export` would set in an empty environment. Raises ClusterError, OSError."""
    return dict(_variables(_read(data / CONFIG_FILE, env)))


def variable_of(role: Role, key: str) -> str:
    """The environment variable that stands for a key of a component's section."""
    return config_class(role).env_prefix + key.replace('-', '_').upper()


def check(data: Path, components: Iterable[Component], env: Env) -> None:
    """Refuse settings that a flag would override. Raises ClusterError; SystemExit for a wrong value."""
    content = _read(data / CONFIG_FILE, env).texts
    for component in components:
        if component.role == API_SERVER and content.get('api'):
            raise ClusterError(f"{data / CONFIG_FILE}: api sets up Kubeling's own API server, not upstream's.")
        if component.number == 1 and (section := content.get(component.role)):
            for key in section.keys() - PASSED_ON:
                if f'--{key}' in component.flags:
                    raise ClusterError(f'{data / CONFIG_FILE}: {component.role}.{key} is set by kctl; see its options.')
            config_class(component.role).load(component.flags, prog=f'{data / CONFIG_FILE}: {component.role}')


def _read(path: Path, env: Env) -> ConfigFile:
    """Read the configuration file. A dangling link is an error: the cluster would start without its settings."""
    if not os.path.lexists(path):
        return ConfigFile(path, {}, {})
    try:
        text = env.disk.read(path, goyaml.SETTINGS_BYTES_MAX)
        values = goyaml.load_settings(text)
        texts = goyaml.load_settings(text, as_text=True)
    except FileTooLarge as e:
        raise ClusterError(f'{e}.') from None
    except goyaml.ERRORS as e:
        raise ClusterError(f'{goyaml.complaint(e, path)}.') from None
    if not isinstance(values, dict | None):
        raise ClusterError(f'{path} must hold one map of options.')
    return ConfigFile(path, values or {}, texts or {})


def _refuse_unknown(file: Path, keys: Iterable[object], known: Collection[str], within: str = '') -> None:
    for key in keys:
        if key not in known:
            close = ''.join(f'; did you mean {name}?' for name in difflib.get_close_matches(str(key), known, 1))
            raise ClusterError(f'{file}: unknown key {within}{key}{close or "."}')


def _export(file: ConfigFile) -> None:
    for variable, text in _variables(file):
        os.environ.setdefault(variable, text)


def _variables(file: ConfigFile) -> Iterator[tuple[str, str]]:
    for role in SECTIONS:
        section = file.texts.get(role)
        if section is None:
            continue
        if not isinstance(section, dict):
            raise ClusterError(f'{file.path}: {role} needs a map of settings.')
        settings = config_class(role)
        types = {name.replace('_', '-'): field.annotation for name, field in settings.model_fields.items()}
        _refuse_unknown(file.path, section, types, f'{role}.')
        for key in section:
            value = section[key] if types[key] in _TEXT_SETTINGS else file.values[role][key]
            if value is None or '\0' in _text(value):
                raise ClusterError(f'{file.path}: {role}.{key} needs a value.')
            yield variable_of(role, key), _text(_anchored(key, value, types[key], file.path))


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


def config_class(role: Role) -> type[Config]:
    module, _, name = ENTRY_POINTS[role].config.partition(':')
    settings: type[Config] = getattr(importlib.import_module(module), name)
    return settings
