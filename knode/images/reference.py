"""Image references: `nginx` means `docker.io/library/nginx:latest`.

Source: distribution/reference (normalize.go, regexp.go), also for the error messages.
"""

import re
from dataclasses import dataclass

from knode.node.errors import InvalidImageName

DOCKER_HUB = 'docker.io'
NAME_CHARS_MAX = 255

_PART = r'[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*'
_HOST_PART = r'(?:[a-zA-Z0-9]|[a-zA-Z0-9][a-zA-Z0-9-]*[a-zA-Z0-9])'
_HOST = rf'(?:{_HOST_PART}(?:\.{_HOST_PART})*|\[[a-fA-F0-9:]+\])(?::[0-9]+)?'
REPOSITORY = re.compile(rf'{_PART}(?:/{_PART})*')
TAG = re.compile(r'\w[\w.-]{0,127}', re.ASCII)
_REFERENCE = re.compile(
    rf'(?P<host>{_HOST})/(?P<repository>{REPOSITORY.pattern})(?::(?P<tag>{TAG.pattern}))?'
    r'(?:@(?P<digest>sha256:[0-9a-f]{64}|sha512:[0-9a-f]{128}))?',
    re.ASCII,
)
_IDENTIFIER = re.compile(r'[0-9a-f]{64}')


@dataclass(frozen=True, slots=True)
class Reference:
    """A complete image name. `tag` is empty only where a digest stands alone."""

    host: str
    repository: str
    tag: str = ''
    digest: str = ''

    @property
    def name(self) -> str:
        """The image's name without tag and digest."""
        return f'{self.host}/{self.repository}'

    @property
    def target(self) -> str:
        """The tag or digest to request. A digest wins over a tag."""
        return self.digest or self.tag

    @property
    def key(self) -> str:
        """The name under which a node records the image."""
        return f'{self.name}@{self.digest}' if self.digest else str(self)

    def __str__(self) -> str:
        return f'{self.name}{self.tag and ":" + self.tag}{self.digest and "@" + self.digest}'


def parse_reference(text: str) -> Reference:
    """Parse an image reference and complete it. Raises InvalidImageName."""
    if _IDENTIFIER.fullmatch(text):
        raise _invalid(text, f'invalid repository name ({text}), cannot specify 64-byte hexadecimal strings')
    host, rest = _split(text)
    repository = rest.partition(':')[0]
    if repository != repository.lower():
        raise _invalid(text, f'invalid reference format: repository name ({repository}) must be lowercase')
    found = _REFERENCE.fullmatch(f'{host}/{rest}')
    if found is None:
        raise _invalid(text, 'invalid reference format')
    if len(f'{host}/{found["repository"]}') > NAME_CHARS_MAX:
        raise _invalid(text, f'repository name must not be more than {NAME_CHARS_MAX} characters')
    digest = found['digest'] or ''
    return Reference(host, found['repository'], found['tag'] or ('' if digest else 'latest'), digest)


def _split(text: str) -> tuple[str, str]:
    """Split a reference into host and the rest. A first part without dot or port is a user of Docker Hub."""
    first, slash, rest = text.partition('/')
    if not slash or (not any(c in first for c in '.:') and first != 'localhost' and first == first.lower()):
        first = DOCKER_HUB
        rest = text
    if first == 'index.docker.io':
        first = DOCKER_HUB
    if first == DOCKER_HUB and '/' not in rest:
        rest = f'library/{rest}'
    return first, rest


def _invalid(text: str, why: str) -> InvalidImageName:
    return InvalidImageName(f'Failed to apply default image tag "{text}": couldn\'t parse image name "{text}": {why}')
