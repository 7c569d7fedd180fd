"""The settings of a cluster as options of a command, and the options that configuration files give."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable
from functools import wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from kcore import imports
from kcore.env import Env
from kctl.verbs.lib.clusters import EXISTING_FILE
from kctl.verbs.lib.flags import refusing_bad_values
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.declaration import Command, Setting, Value
from kubeling.cluster.settings.layout import CONFIG_FILE
from kubeling.cluster.settings.model import POD_NETWORK_VARIABLE, SETTINGS
from kubeling.cluster.settings.overrides import Overrides, with_user_defaults

if TYPE_CHECKING:
    from kubeling.cluster.settings.configfile import ConfigFile, OptionKey

COMMAND_LINE_ONLY = frozenset({'config', 'data-dir', 'from', 'moved', 'recover', 'trust', 'user-ids'})
"""The options that kubeling.yaml cannot give."""


class SettingOption(click.Option):
    """The option of a setting. Its value is None if it is not given."""

    def __init__(self, _names: object = (), *, setting: Setting) -> None:
        self.setting = setting
        flag = f'--{setting.option}'
        if isinstance(setting.default, bool):
            flag += f'/--{setting.opposite or f"no-{setting.option}"}'
        plain_type = str if isinstance(setting.default, tuple) else type(setting.default)
        super().__init__(
            [flag, setting.name],
            type=click.Choice(setting.choices) if setting.choices else plain_type,
            default=None,
            multiple=setting.is_repeated,
            metavar=setting.metavar,
            envvar=setting.variable,
            callback=self._parse,
            help=setting.help,
        )

    def _parse(self, _ctx: click.Context, _option: click.Parameter, given: Value | None) -> Value | None:
        with refusing_bad_values():
            if isinstance(given, tuple):  # an empty text clears a remembered list
                return self.setting.parse_all(tuple(filter(None, given))) if given else None
            if isinstance(given, str) and self.setting.parse:
                return self.setting.parse(given)
        return given


def settings_options[R](which: Command) -> Callable[[Callable[..., R]], Callable[..., R]]:
    """Add the options of a command's settings. The command gets them as one parameter, `given`."""
    own = [setting for setting in SETTINGS.values() if which in setting.commands]

    def decorate(command: Callable[..., R]) -> Callable[..., R]:
        @wraps(command)
        def collected(*args: object, **parameters: object) -> R:
            values = {setting.name: parameters.pop(setting.name) for setting in own}
            given = Overrides({name: value for name, value in values.items() if value is not None})
            return command(*args, given=given, **parameters)

        for setting in reversed(own):
            click.option(cls=SettingOption, setting=setting)(collected)
        return collected

    return decorate


def configurable(command: Callable[..., None]) -> Callable[..., None]:
    """Add `--config`. The command gets the file's options where the command line has none."""

    @click.option(
        '--config',
        type=EXISTING_FILE,
        help=f'File with options and settings, read at this and every later start. Default: DATA_DIR/{CONFIG_FILE}.',
    )
    @wraps(command)
    def configured(*args: object, config: Path | None, data_dir: Path, **parameters: object) -> None:
        ctx = click.get_current_context()
        if not ctx.invoked_subcommand:
            with imports.quickly():
                from kubeling.cluster.settings import configfile  # noqa: PLC0415

            _refuse_other_encodings(ctx)
            options = file_options(ctx.command.params)
            with configfile.adopted(data_dir.resolve(), config, options, Env.real()) as file:
                found = _values(file, options)
            unset = click.core.ParameterSource.DEFAULT
            parameters |= {name: value for name, value in found.items() if ctx.get_parameter_source(name) is unset}
        command(*args, data_dir=data_dir, **parameters)

    return configured


def user_defaults() -> Overrides:
    """The user's settings for new clusters, from a file and a variable. Raises ClusterError, OSError."""
    with imports.quickly():
        from kubeling.cluster.settings import configfile  # noqa: PLC0415

    options = file_options(SettingOption(setting=setting) for setting in SETTINGS.values() if setting.user_default)
    found = Overrides(_values(configfile.of_user(options, Env.real()), options))
    network = os.environ.get(POD_NETWORK_VARIABLE)
    if not network:
        return found
    if network not in SETTINGS['pod_network'].choices:
        raise ClusterError(f'{POD_NETWORK_VARIABLE} must be private or loopback, not {network!r}.')
    return found | Overrides({'pod_network': network})


def completed(given: Overrides, data_dir: Path, *, is_copy: bool = False) -> Overrides:
    """The given settings, with the user's defaults if the directory has no cluster yet."""
    if Env.real().disk.exists(data_dir / 'cluster.json'):
        return given
    return with_user_defaults(given, user_defaults(), is_copy=is_copy)


def file_options(parameters: Iterable[click.Parameter]) -> dict[str, click.Parameter]:
    """The options that kubeling.yaml can give, by their keys."""
    options = {name.removeprefix('--'): option for option in parameters for name in option.opts}
    return {key: option for key, option in options.items() if key not in COMMAND_LINE_ONLY}


def key_of(name: str, option: click.Parameter) -> OptionKey:
    """Describe an option as a key of kubeling.yaml."""
    from kubeling.cluster.settings.configfile import OptionKey  # noqa: PLC0415

    return OptionKey(
        name=name,
        type=option.type.name if option.type in (click.INT, click.BOOL) else 'string',
        is_list=option.multiple,
        is_path=option.metavar in ('DIR', 'FILE') or isinstance(option.type, click.Path),
        choices=tuple(option.type.choices) if isinstance(option.type, click.Choice) else (),
        between=option.setting.between if isinstance(option, SettingOption) else None,
        help=getattr(option, 'help', ''),
    )


def _values(file: ConfigFile, options: dict[str, click.Parameter]) -> dict[str, Any]:
    """Convert the file's options as the command line would. Returns them by the names of their parameters."""
    found = {}
    for key in file.options:
        option = options[key]
        try:
            value = option.process_value(click.get_current_context(), file.argument(key_of(key, option)))
        except click.BadParameter as e:
            raise ClusterError(f'{file.path}: {key}: {e.message}') from None
        found[str(option.name)] = value
    return found


def _refuse_other_encodings(ctx: click.Context) -> None:
    """Refuse an option that is not UTF-8, since the data directory keeps the options as JSON."""
    for option in ctx.command.params:
        value = ctx.params.get(str(option.name))
        for text in value if isinstance(value, tuple) else [value]:
            if isinstance(text, str) and re.search(r'[\ud800-\udfff]', text):
                raise ClusterError(f'{option.opts[0]} is not UTF-8.')
