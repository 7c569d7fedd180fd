"""The instructions that change an image's configuration.

Source: the image specifications of OCI and Docker; BuildKit's frontend/dockerfile/dockerfile2llb/convert.go.
"""

import re
import signal
from contextlib import suppress

from kcore.meta.objects import Obj
from kcore.meta.times import duration_ns
from kubeling.build.actions import Scope
from kubeling.build.budget import ENTRY
from kubeling.build.dockerfile import Instruction
from kubeling.build.errors import BuildError

_PORTS = re.compile(r'(?:.*:)?([0-9]{1,5})(?:-([0-9]{1,5}))?(?:/(tcp|udp|sctp)?)?')
_REAL_TIME_SIGNAL = re.compile(r'RTMIN(?:\+\d\d?)?|RTMAX(?:-\d\d?)?|[1-9]\d?')


def apply(scope: Scope, *, has_command: bool) -> None:
    """Change the stage's configuration. has_command: an earlier CMD belongs to this stage. Raises BuildError."""
    instruction = scope.instruction
    config = scope.stage.config
    arguments = scope.instruction.arguments
    match instruction.name:
        case 'ENV':
            values = _pairs(scope)
            set_environment(scope.stage.config, values)
            scope.stage.variables |= values
        case 'LABEL':
            config.setdefault('Labels', {}).update(_pairs(scope))
        case 'CMD':
            config['Cmd'] = scope.command(arguments)
        case 'ENTRYPOINT':
            config['Entrypoint'] = scope.command(arguments) if arguments != ('',) or instruction.is_json else []
            if not has_command:
                config.pop('Cmd', None)
        case 'EXPOSE':
            for word in (word for argument in arguments for word in scope.word(argument).split()):
                ports = _ports(word)
                scope.budget.spend(2 * ENTRY * len(ports))
                config.setdefault('ExposedPorts', {}).update({port: {} for port in ports})
        case 'VOLUME':
            paths = [scope.word(argument.strip()) for argument in arguments]
            if not all(paths):
                raise BuildError('a volume needs a path')
            config.setdefault('Volumes', {}).update({path: {} for path in paths})
        case 'USER':
            config['User'] = scope.word(arguments[0])
        case 'WORKDIR':
            config['WorkingDir'] = scope.path(scope.word(arguments[0]))
        case 'SHELL':
            config['Shell'] = list(arguments)
        case 'STOPSIGNAL':
            config['StopSignal'] = _signal(scope.word(arguments[0]))
        case 'HEALTHCHECK':
            config['Healthcheck'] = _health(instruction)
        case 'ONBUILD':
            config.setdefault('OnBuild', []).append(instruction.with_heredocs(arguments[0]))
        case 'MAINTAINER':
            scope.stage.document['author'] = arguments[0]


def environment(config: Obj) -> dict[str, str]:
    return dict(pair.partition('=')[::2] for pair in config.get('Env', ()))


def set_environment(config: Obj, values: dict[str, str]) -> None:
    config['Env'] = [f'{name}={value}' for name, value in (environment(config) | values).items()]


def _pairs(scope: Scope) -> dict[str, str]:
    words = [scope.word(argument) for argument in scope.instruction.arguments]
    if not all(words[::2]):
        raise BuildError(f'{scope.instruction.name} needs a name before =')
    return dict(zip(words[::2], words[1::2], strict=True))


def _ports(word: str) -> list[str]:
    found = _PORTS.fullmatch(word.lower())
    if not found or not int(found[1]) <= int(found[2] or found[1]) <= 65535:
        raise BuildError(f'{word} is not a port, as in 80, 53/udp or 8000-8010')
    return [f'{port}/{found[3] or "tcp"}' for port in range(int(found[1]), int(found[2] or found[1]) + 1)]


def _signal(text: str) -> str:
    name = text.upper().removeprefix('SIG')
    if f'SIG{name}' not in signal.Signals.__members__ and not _REAL_TIME_SIGNAL.fullmatch(name):
        raise BuildError(f'{text} is not a signal')
    return text


def _health(instruction: Instruction) -> Obj:
    kind, *command = instruction.arguments
    if kind == 'NONE':
        return {'Test': ['NONE']}
    check: Obj = {'Test': ['CMD' if instruction.is_json else 'CMD-SHELL', *command]}
    for flag, [text] in instruction.flags.items():
        if flag == 'retries' and not re.fullmatch(r'[0-9]{0,9}', text):
            raise BuildError(f'--retries={text} is not a number')
        value = int(text or 0) if flag == 'retries' else _nanoseconds(flag, text)
        if value:
            check[flag.title().replace('-', '')] = value
    return check


def _nanoseconds(flag: str, text: str) -> int:
    with suppress(ValueError):
        nanoseconds = duration_ns(text or '0')
        if nanoseconds >= 0:
            return nanoseconds
    raise BuildError(f'--{flag}={text} is not a duration such as 30s or 1m30s')
