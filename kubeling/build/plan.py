"""Plans a build: finds the stages that the target needs, and gives each its steps and its configuration.

Nothing runs here, so every mistake in the Dockerfile is found before the first step.
Source: BuildKit's frontend/dockerfile/dockerfile2llb/convert.go.
"""

import copy
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from knode.images.reference import parse_reference
from knode.images.registry import manifests
from knode.node.errors import ImageError
from kubeling.build import actions, configuration, dockerfile, images
from kubeling.build.budget import ENTRY, OBJECT, SCANNED_CHAR, Budget
from kubeling.build.dockerfile import Instruction
from kubeling.build.errors import BuildError, errors_at_line
from kubeling.build.images import Image
from kubeling.build.platforms import Platform
from kubeling.build.steps import Context, Copy, Files, Stage, Step
from kubeling.build.words import expand

STAGES_MAX = 100
STEPS_MAX = 10_000
OCI_LAYOUT_PREFIX = 'oci-layout://'
"""The prefix of a named context that is an image in a directory or an archive."""
EPOCH = 'SOURCE_DATE_EPOCH'
PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'
_TYPES = {
    'User': str,
    'WorkingDir': str,
    'Env': list,
    'Cmd': list,
    'Entrypoint': list,
    'Shell': list,
    'OnBuild': list,
    'Labels': dict,
    'Volumes': dict,
    'ExposedPorts': dict,
}
"""The fields of a base image's configuration that instructions read or extend."""
_HISTORY_ENTRY_BYTES = 192
"""The bytes that a step adds to the image's configuration besides its text: its time and its layer's digest."""

Find = Callable[[str | Path, Platform], Image]
"""Returns the image that has this name, or is in this archive."""


@dataclass(frozen=True, slots=True)
class PlanRequest:
    """All that the planner needs besides the Dockerfile."""

    context: Context
    architecture: str
    """The processor architecture of this machine."""
    platform: str = ''
    target: str = ''
    arguments: Mapping[str, str] = field(default_factory=dict)
    labels: Mapping[str, str] = field(default_factory=dict)
    secrets: Collection[str] = ()
    named: Mapping[str, Context | Path | str] = field(default_factory=dict)
    """Directories, archives and images that replace the stages and images of these names."""


def plan_stages(instructions: Sequence[Instruction], request: PlanRequest, find: Find) -> list[Stage]:
    """The stages to build, each after those that it needs. The last is the target. Raises BuildError."""
    return _Planner(instructions, request, find).stages()


class _Planner:
    """Turns the instructions of one Dockerfile into stages."""

    def __init__(self, instructions: Sequence[Instruction], request: PlanRequest, find: Find) -> None:
        self._request = request
        self._find = find
        self._budget = Budget()
        self._steps = 0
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
        self._planned: dict[int | tuple[str, Platform], Stage] = {}
        self._globals: dict[str, str] = {}
        self._own = Platform.of(request.architecture)
        self._platform = Platform.parse(request.platform, self._own)

    def stages(self) -> list[Stage]:
        wanted = self._request.target.lower()
        index = self._index(wanted, len(self._blocks)) if wanted else len(self._blocks) - 1
        if index is None:
            names = ', '.join(filter(None, self._names)) or 'none with a name'
            raise BuildError(f'there is no stage {self._request.target}; the Dockerfile has {names}')
        given = {'TARGETSTAGE': self._names[index] or 'default'}
        for side, platform in (('BUILD', self._own), ('TARGET', self._platform)):
            values = {'PLATFORM': str(platform), 'OS': 'linux', 'OSVERSION': ''}
            values |= {'ARCH': platform.architecture, 'VARIANT': platform.variant}
            given |= {side + name: value for name, value in values.items()}
        self._globals = {name: self._request.arguments.get(name, value) for name, value in given.items()}
        for instruction in self._preamble:
            with errors_at_line(instruction.line):
                self._declare(instruction, self._globals)
        epoch = self._epoch()
        target = self._stage(index)
        target.epoch = epoch
        if self._request.labels:
            target.config.setdefault('Labels', {}).update(self._request.labels)
        if self._request.platform:
            target.document.pop('variant', None)
            target.document.update(self._platform.fields)
        self._check_size(target)
        return list(self._planned.values())

    def _epoch(self) -> int | None:
        text = self._request.arguments.get(EPOCH) or self._globals.get(EPOCH, '')
        if text and not re.fullmatch(r'[0-9]{1,10}', text):
            raise BuildError(f'{EPOCH} must be a number of seconds, not {text[:80]!r}')
        return int(text) if text else None

    def _check_size(self, stage: Stage) -> None:
        """Check the size of a stage's configuration, and charge the budget for a copy of it."""
        size = len(images.encode(stage.document))
        if size + stage.history_bytes > manifests.MANIFEST_BYTES_MAX:
            raise BuildError(
                f'the configuration of the image would have more than {manifests.MANIFEST_BYTES_MAX} bytes, '
                'which no node loads'
            )
        variables = sum(ENTRY + len(name) + len(value) for name, value in stage.variables.items())
        self._budget.spend(OBJECT + size + variables)

    def _index(self, name: str, before: int) -> int | None:
        return next((n for n in reversed(range(before)) if self._names[n] == name), None)

    def _declare(self, instruction: Instruction, variables: dict[str, str]) -> None:
        for name, equals, default in (argument.partition('=') for argument in instruction.arguments):
            if name in self._request.arguments:
                variables[name] = self._request.arguments[name]
            elif equals:
                variables[name] = expand(default, variables, self._budget, instruction.escape)
            elif name in self._globals:
                variables[name] = self._globals[name]

    def _stage(self, index: int) -> Stage:
        if index in self._planned:
            return self._planned[index]
        first, *rest = self._blocks[index]
        with errors_at_line(first.line):
            stage = self._begin(index)
            texts = stage.config.pop('OnBuild', ())
            self._budget.spend(sum(OBJECT + ENTRY * len(text) for text in texts))
            self._check_size(stage)
            try:
                triggers = [replace(found, line=first.line) for text in texts for found in dockerfile.parse(text)]
            except BuildError as e:
                raise BuildError(f'an ONBUILD of the base image: {e}') from None
        has_command = False
        if self._names[index] in self._request.named:  # a named context replaces the stage
            rest = []
        for instruction in triggers + rest:
            with errors_at_line(instruction.line):
                self._count(instruction, stage)
                origin = partial(self._origin, index)
                scope = actions.Scope(instruction, stage, origin, self._request.secrets, self._budget)
                stage.steps.append(self._step(scope, has_command=has_command))
                self._check_size(stage)
            has_command |= instruction.name == 'CMD'
        self._planned[index] = stage
        return stage

    def _count(self, instruction: Instruction, stage: Stage) -> None:
        self._steps += 1
        if self._steps > STEPS_MAX:
            raise BuildError(f'the build has more than {STEPS_MAX} instructions')
        self._budget.spend(SCANNED_CHAR * len(instruction.text))
        stage.history_bytes += _HISTORY_ENTRY_BYTES + len(images.encode(instruction.text))

    def _begin(self, index: int) -> Stage:
        first = self._blocks[index][0]
        own_name = self._names[index]
        name = expand(first.arguments[0], self._globals, self._budget, first.escape)
        platform = expand(first.flag('platform'), self._globals, self._budget, first.escape)
        if not name:
            raise BuildError(f'{first.arguments[0]} is empty; is an ARG before the first FROM missing?')
        name = own_name if own_name in self._request.named else name
        earlier = self._index(name.lower(), index)
        if earlier is not None:
            base = self._stage(earlier)
        else:
            base = self._outside(name, Platform.parse(platform, self._own) if platform else self._platform)
        title = own_name or (f'stage-{index}' if len(self._blocks) > 1 else '')
        stage = Stage(title, base, copy.deepcopy(base.document), history_bytes=base.history_bytes)
        if 'PATH' not in configuration.environment(stage.config):
            configuration.set_environment(stage.config, {'PATH': PATH})
        stage.variables = base.variables | configuration.environment(stage.config)
        return stage

    def _step(self, scope: actions.Scope, *, has_command: bool) -> Step:
        instruction = scope.instruction
        config = scope.stage.config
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
        named = self._request.named.get(name)
        if isinstance(named, Context):
            return named
        index = int(name) if re.fullmatch(r'[0-9]{1,9}', name) else self._index(name.lower(), len(self._blocks))
        if index is None:
            return self._outside(name, self._platform)
        if index >= asker:
            raise BuildError(f'the stage {name} must stand before the one that uses it')
        return self._stage(index)

    def _outside(self, name: str, platform: Platform) -> Stage:
        """A stage for what the Dockerfile does not define: an image, a named context or `scratch`."""
        stage = self._planned.get((name, platform))
        if stage:
            return stage
        stage = Stage(name, None, {**platform.fields, 'config': {'WorkingDir': '/'}})
        source = self._replaced(name)
        if isinstance(source, Context):
            stage.steps.append(Step(0, f'COPY --from={name} / /', Copy((Files(source, '/'),), '/')))
        elif isinstance(source, str) and source.startswith(OCI_LAYOUT_PREFIX):
            raise BuildError(
                f'only the command line can name an archive: pass --build-context NAME={OCI_LAYOUT_PREFIX}PATH'
            )
        elif source != 'scratch':
            stage.base = image = self._find(source, platform)
            self._budget.spend(len(image.config_text))
            document = image.document
            if document.get('architecture'):
                stage.document.pop('variant', None)
            kept = {key: value for key, value in document.items() if key in {'architecture', 'variant', 'author'}}
            stage.document |= kept | {'config': _checked(manifests.object_at(document, 'config'))}
            stage.history_bytes = len(images.encode([document.get('history'), document.get('rootfs')]))
        self._planned[name, platform] = stage
        return stage

    def _replaced(self, name: str) -> Context | Path | str:
        named = self._request.named
        return next((source for other, source in named.items() if _full(other) == _full(name)), name)


def _full(name: str) -> str:
    try:
        return str(parse_reference(name))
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
