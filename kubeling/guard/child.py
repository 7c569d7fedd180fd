"""The guard of a Python process that a test or `kctl cluster run` has started."""

from __future__ import annotations

import os
import sys
from typing import NoReturn

from .connections import Guard, Hooks
from .own import ALLOW, VARIABLE, OwnCluster


def install() -> None:
    own = OwnCluster.from_json(os.environ[VARIABLE])

    def refuse(attempt: str) -> NoReturn:
        program = os.path.basename(sys.argv[0]) if sys.argv and sys.argv[0] != '-c' else 'python'
        own.report_refusal(f'{attempt}, by the process {program}')
        raise RuntimeError(f'Kubeling refused {attempt}, because that is your own cluster. {ALLOW}=1 allows it.')

    guard = Guard(own, refuse)
    Hooks(lambda: guard)
