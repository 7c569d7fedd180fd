"""Plans a build: finds the stages that the target needs, and gives each its steps and its configuration.

Nothing runs here, so every mistake in the Dockerfile is found before the first step.
Source: BuildKit's frontend/dockerfile/dockerfile2llb/convert.go.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from kctl.builder import actions, configuration, dockerfile
from kctl.builder.dockerfile import Instruction
from kctl.builder.errors import BuildError, at
from kctl.builder.images import Image
from kctl.builder.steps import Context, Copy, Files, Stage, Step
from kctl.builder.words import expand
from knode.images.reference import parse
from knode.images.registry import manifests
from knode.node.errors import ImageError

STAGES_MAX = 100
PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'
_TYPES = {
    'User': str, 'WorkingDir': str, 'Env': list, 'Cmd': list, 'Entrypoint': list, 'Shell': list, 'OnBuild': list,
    'Labels': dict, 'Volumes': dict, 'ExposedPorts': dict,
}  # fmt: skip
"""The fields of a base image's configuration that instructions read or extend."""
_PLATFORM = re.compile(r'linux(?:/(\w+)(?:/(\w+))?)?')


@dataclass(frozen=True, slots=True)
class Request:
    context: Context
    architecture: str
    """That of this machine."""
    platform: str = ''
    target: str = ''
    arguments: Mapping[str, str] = field(default_factory=dict)
    labels: Mapping[str, str] = field(default_factory=dict)
    secrets: Collection[str] = ()
    named: Mapping[str, Context | str] = field(default_factory=dict)
    """Directories and images that replace the stages and images of these names."""


def plan(instructions: Sequence[Instruction], request: Request, find: Callable[[str, str], Image]) -> list[Stage]:
    """The stages to build, each after those that it needs. The last is the target. Raises BuildError.

    find:  returns the image with a name, for an architecture.
    """
    return _Planner(instructions, request, find).stages()


class _Planner:
    def __init__(
        self, instructions: Sequence[Instruction], request: Request, find: Callable[[str, str], Image]
    ) -> None:
        self._request, self._find = request, find
        self._preamble: list[Instruction] = []
        self._blocks: list[list[Instruction]] = []
        for instruction in instructions:
            if instruction.name == 'FROM':
                if len(self._blocks) == STAGES_MAX:
                    raise BuildError(f'there are more than {STAGES_MAX} stages', instruction.line)
                self._blocks.append([])
            elif not self._blocks and instruction.name != 'ARG':
                raise BuildError(f'{instruction.name} stands before the first FROM', instruction.line)
            (self._blocks[-1] if self._blocks else self._preamble).append(instruction)
        if not self._blocks:
            raise BuildError('the Dockerfile has no FROM')
        self._names = [block[0].arguments[1] for block in self._blocks]
        self._planned: dict[int | tuple[str, str], Stage] = {}
        self._globals: dict[str, str] = {}
        self._platform = self._split(request.platform or 'linux')

    def stages(self) -> list[Stage]:
        wanted = self._request.target.lower()
        if (index := self._index(wanted, len(self._blocks)) if wanted else len(self._blocks) - 1) is None:
            names = ', '.join(filter(None, self._names)) or 'none with a name'
            raise BuildError(f'there is no stage {self._request.target}; the Dockerfile has {names}')
        given = {'TARGETSTAGE': self._names[index] or 'default'}
        for side, (processor, variant) in (('BUILD', self._split('linux')), ('TARGET', self._platform)):
            platform = f'linux/{processor}/{variant}'.rstrip('/')
            values = {'PLATFORM': platform, 'OS': 'linux', 'OSVERSION': '', 'ARCH': processor, 'VARIANT': variant}
            given |= {side + name: value for name, value in values.items()}
        self._globals = {name: self._request.arguments.get(name, value) for name, value in given.items()}
        for instruction in self._preamble:
            with at(instruction.line):
                self._declare(instruction, self._globals)
        target = self._stage(index)
        if self._request.labels:
            target.config.setdefault('Labels', {}).update(self._request.labels)
        if self._request.platform:
            target.document.update(self._platform_fields(*self._platform))
        return list(self._planned.values())

    def _split(self, platform: str) -> tuple[str, str]:
        """The architecture and the variant of a platform."""
        if not (found := _PLATFORM.fullmatch(platform.lower())):
            raise BuildError(f'the platform {platform} is not supported; name a single one, such as linux/arm64')
        return manifests.architecture_of(found[1] or self._request.architecture), found[2] or ''

    @staticmethod
    def _platform_fields(processor: str, variant: str) -> dict[str, str]:
        return {'os': 'linux', 'architecture': processor} | ({'variant': variant} if variant else {})

    def _index(self, name: str, before: int) -> int | None:
        return next((n for n in reversed(range(before)) if self._names[n] == name), None)

    def _declare(self, instruction: Instruction, variables: dict[str, str]) -> None:
        for name, equals, default in (argument.partition('=') for argument in instruction.arguments):
            if name in self._request.arguments:
                variables[name] = self._request.arguments[name]
            elif equals:
                variables[name] = expand(default, variables, instruction.escape)
            elif name in self._globals:
                variables[name] = self._globals[name]

    def _stage(self, index: int) -> Stage:
        if index in self._planned:
            return self._planned[index]
        first, *rest = self._blocks[index]
        with at(first.line):
            stage = self._begin(index)
            texts = stage.config.pop('OnBuild', ())
            try:
                triggers = [replace(found, line=first.line) for text in texts for found in dockerfile.parse(text)]
            except BuildError as e:
                raise BuildError(f'an ONBUILD of the base image: {e}') from None
        has_command = False
        for instruction in triggers + rest * (self._names[index] not in self._request.named):
            with at(instruction.line):
                scope = actions.Scope(instruction, stage, partial(self._origin, index), self._request.secrets)
                stage.steps.append(self._step(scope, has_command=has_command))
            has_command |= instruction.name == 'CMD'
        self._planned[index] = stage
        return stage

    def _begin(self, index: int) -> Stage:
        first, own_name = self._blocks[index][0], self._names[index]
        name, platform = (
            expand(word, self._globals, first.escape) for word in (first.arguments[0], first.flag('platform'))
        )
        if not name:
            raise BuildError(f'{first.arguments[0]} is empty; is an ARG before the first FROM missing?')
        name = own_name if own_name in self._request.named else name
        if (earlier := self._index(name.lower(), index)) is not None:
            base = self._stage(earlier)
        else:
            base = self._outside(name, self._split(platform) if platform else self._platform)
        title = own_name or (f'stage-{index}' if len(self._blocks) > 1 else '')
        stage = Stage(title, base, copy.deepcopy(base.document))
        if 'PATH' not in configuration.environment(stage.config):
            configuration.set_environment(stage.config, {'PATH': PATH})
        stage.variables = base.variables | configuration.environment(stage.config)
        return stage

    def _step(self, scope: actions.Scope, *, has_command: bool) -> Step:
        instruction, config = scope.instruction, scope.stage.config
        step = partial(Step, instruction.line, instruction.text)
        if instruction.name in {'COPY', 'ADD'}:
            return step(actions.copy(scope))
        if instruction.name == 'RUN':
            return step(actions.run(scope))
        if instruction.name == 'ARG':
            self._declare(instruction, scope.stage.variables)
        else:
            configuration.apply(scope, has_command=has_command)
        creates = instruction.name == 'WORKDIR' and config['WorkingDir'] != '/'
        return step(Copy((), f'{config["WorkingDir"]}/', config.get('User', '')) if creates else None)

    def _origin(self, asker: int, name: str) -> Stage | Context:
        if not name:
            return self._request.context
        if '$' in name:
            raise BuildError(f'from={name} cannot have a variable; add a stage `FROM {name} AS NAME` and use its name')
        if isinstance(named := self._request.named.get(name), Context):
            return named
        index = int(name) if re.fullmatch(r'[0-9]{1,9}', name) else self._index(name.lower(), len(self._blocks))
        if index is None:
            return self._outside(name, self._platform)
        if index >= asker:
            raise BuildError(f'the stage {name} must stand before the one that uses it')
        return self._stage(index)

    def _outside(self, name: str, platform: tuple[str, str]) -> Stage:
        """A stage for what the Dockerfile does not define: an image, a named context or `scratch`."""
        if stage := self._planned.get((name, platform[0])):
            return stage
        stage = Stage(name, None, {**self._platform_fields(*platform), 'config': {'WorkingDir': '/'}})
        if isinstance(source := self._replaced(name), Context):
            stage.steps.append(Step(0, f'COPY --from={name} / /', Copy((Files(source, '/'),), '/')))
        elif source != 'scratch':
            stage.base = image = self._find(source, platform[0])
            kept = {key: value for key, value in image.document.items() if key in {'architecture', 'variant', 'author'}}
            stage.document |= kept | {'config': _checked(manifests.section(image.document, 'config'))}
        self._planned[name, platform[0]] = stage
        return stage

    def _replaced(self, name: str) -> Context | str:
        named = self._request.named
        return next((source for other, source in named.items() if _full(other) == _full(name)), name)


def _full(name: str) -> str:
    try:
        return str(parse(name))
    except ImageError:
        return name


def _checked(config: Mapping[str, object]) -> dict[str, object]:
    """A base image's configuration without empty fields, and with the usual spelling of their names."""
    spelled = {name.lower(): name for name in _TYPES}
    found = {spelled.get(name.lower(), name): value for name, value in config.items() if value}
    for name, value in found.items():
        texts = not isinstance(value, list) or all(isinstance(item, str) for item in value)
        if name in _TYPES and not (texts and isinstance(value, _TYPES[name])):
            raise BuildError(f'the configuration of the image has a malformed {name}')
    return found
