"""The request to start a cluster, in a form that can be sent into its container."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from kcore import imports
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.model import SETTINGS
from kubeling.cluster.settings.overrides import Overrides

if TYPE_CHECKING:
    from kubeling.cluster.lifecycle.start import Template


@dataclass(frozen=True, slots=True)
class StartRequest:
    given: Overrides
    source: Path | None = None
    """The saved cluster that a new one is a copy of."""
    trust: bool = False
    quiet: bool = False
    reached: tuple[str, ...] = ()
    """The networks that the user's machine reaches. The container has neither its interfaces nor its routes."""

    def dump(self) -> str:
        source = self.source and str(self.source.resolve())
        sent = {'given': self.given.by_name, 'source': source, 'trust': self.trust, 'quiet': self.quiet}
        return json.dumps(sent | {'reached': self.reached})

    @staticmethod
    def parse(text: str) -> StartRequest:
        """Read what `dump` has written. Raises ClusterError."""
        sent = json.loads(text)
        if sent['given'].keys() - SETTINGS.keys():
            raise ClusterError('the container runs an earlier release; `kctl cluster restart` replaces it.')
        given = Overrides({name: SETTINGS[name].from_json(value) for name, value in sent['given'].items()})
        source = sent['source'] and Path(sent['source'])
        return StartRequest(given, source, sent['trust'], sent['quiet'], tuple(sent.get('reached', ())))

    @contextlib.contextmanager
    def template(self, data: Path) -> Iterator[Template | None]:
        """Open the saved cluster, if there is one. Raises ClusterError, OSError."""
        if self.source is None:
            yield None
            return
        with imports.quickly():
            from kubeling.cluster.archives.saved import file  # noqa: PLC0415 — few starts need these
            from kubeling.cluster.archives.saved.start import Origin  # noqa: PLC0415

        with file.opened(self.source) as saved:
            yield Origin(saved, self.trust, data)
