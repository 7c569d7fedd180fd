"""The configuration files that flags name: their parsing, and their reload when their content changes."""

from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

import structlog

from kcore import gostruct, goyaml, routine, yamlplace
from kcore.bad_setting import BadSetting
from kcore.env import Env

log = structlog.get_logger('kapi.configfile')
POLL_S = 1.0
"""How often a file is compared. kube-apiserver watches it with inotify, and also polls once a minute."""
RETRY_S = 10.0
"""How long a valid file that could not be applied waits for its next attempt, unless it changes."""
_SECOND_DOCUMENT = 'only the first document is read'


def warn_of_ignored(source: object, what: str) -> None:
    log.warning('a part of a file is ignored, as by kube-apiserver', file=str(source), why=what)


def parse_strictly[T](content: bytes, source: object, parse: Callable[[Any], T], *, skips_rest: bool = False) -> T:
    """The value that `parse` makes of a file's only document. Raises BadSetting, which names the source and the line.

    `parse` raises ValueError. If its text begins with the path of a field and a colon, the line is that field's.

    skips_rest: warn of further documents, instead of refusing them.
    """
    on_second_document = partial(warn_of_ignored, source, _SECOND_DOCUMENT) if skips_rest else None
    try:
        document = goyaml.load_settings(content, on_second_document=on_second_document)
    except goyaml.ERRORS as e:
        raise BadSetting(goyaml.complaint(e, source)) from None
    return _parse(document, content, source, parse)


def parse_leniently[S, T](content: bytes, source: object, kind: type[S], parse: Callable[[S], T]) -> T:
    """As `parse_strictly`, but with warnings for unknown fields, repeated keys and further documents.

    `parse` gets the first document as a `kind`: see `kcore.gostruct`.
    """
    documents = goyaml.load_all_leniently(content, lambda e: warn_of_ignored(source, goyaml.complaint(e, source)))
    try:
        document = next(documents, None)
    except goyaml.ERRORS as e:
        raise BadSetting(goyaml.complaint(e, source)) from None
    try:
        has_more = any(documents)
    except goyaml.ERRORS:
        has_more = True
    if has_more:
        warn_of_ignored(source, _SECOND_DOCUMENT)
    known = _parse(document, content, source, partial(gostruct.read, kind))
    for field in gostruct.unknown_fields(kind, document):
        warn_of_ignored(source, f'{source}{yamlplace.place(content, field)}: {field}: unknown field')
    return _parse(known, content, source, parse)


def _parse[T](document: Any, content: bytes, source: object, parse: Callable[[Any], T]) -> T:
    try:
        return parse(document)
    except ValueError as e:
        field = str(e).partition(': ')[0]
        raise BadSetting(goyaml.complaint(e, f'{source}{yamlplace.place(content, field)}')) from None


class ConfigFile[T]:
    """A YAML or JSON file. `parse` turns its document into `value`, and raises ValueError for an invalid one."""

    def __init__(self, flag: str, path: Path, env: Env, parse: Callable[[Any], T]) -> None:
        """Read the file. Raises BadSetting, which names the flag and the file."""
        self._source = f'--{flag} {path}'
        self._path = path
        self._env = env
        self._parse = parse
        self._content = self._read()
        self.value = self._parsed()

    async def follow(self, apply: Callable[[T], Awaitable[None]]) -> NoReturn:
        """Call `apply` with each new valid content. An invalid or missing file leaves the old rules in force.

        `apply` raises BadSetting to refuse a value. It is offered again later, since the cause may be outside the file.
        """
        retry_at = None
        while True:
            await routine.sleep(POLL_S)
            content = self._read()
            if content == self._content and (retry_at is None or self._env.clock.monotonic() < retry_at):
                continue
            self._content = content
            retry_at = None
            try:
                value = self._parsed()
                retry_at = self._env.clock.monotonic() + RETRY_S
                await apply(value)
            except BadSetting as e:
                log.warning('configuration was not reloaded, so the old one stays', file=str(self._path), err=str(e))
                continue
            retry_at = None
            self.value = value
            log.info('configuration was reloaded', file=str(self._path))

    def _read(self) -> bytes | str:
        """The file's bytes, or the text of the error. So a lasting error, like a lasting content, is logged once."""
        try:
            return self._env.disk.read(self._path)
        except OSError as e:
            return e.strerror or str(e)

    def _parsed(self) -> T:
        if isinstance(self._content, str):
            raise BadSetting(f'{self._source}: {self._content}')
        return parse_strictly(self._content, self._source, self._parse, skips_rest=True)
