"""Follows the file in which `kctl url` gives ports of 127.0.0.1 to Services."""

import asyncio
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NoReturn

import structlog

from kcore.contracts.urls import ServiceUrl, from_state
from kcore.env import Disk
from kcore.statefile import Damaged, read_state

log = structlog.get_logger('knode.proxy')

LOOK_S = 1.0


class UrlFile:
    """Passes the file's URLs on. While the file cannot be read, they stay as they are."""

    def __init__(self, disk: Disk, path: Path, serve: Callable[[Iterable[ServiceUrl]], None]) -> None:
        self._disk = disk
        self._path = path
        self._serve = serve
        self._problem = ''
        self.look()

    def look(self) -> None:
        problem = ''
        try:
            self._serve(from_state(read_state(self._disk, self._path)))
        except FileNotFoundError:
            self._serve(())
        except (OSError, Damaged) as e:
            problem = str(e)
        if problem not in {'', self._problem}:
            log.warning('the URLs of Services stay as they are', err=problem)
        self._problem = problem

    async def run(self) -> NoReturn:
        while True:
            await asyncio.sleep(LOOK_S)
            self.look()
