"""The guard of a Python process that a test or `kctl cluster run` has started."""

from __future__ import annotations

import os
import sys
from typing import NoReturn

from .connections import Guard, GuardHooks
from .own import ALLOW_VARIABLE, GUARD_VARIABLE, OwnCluster


def install() -> None:
    own = OwnCluster.from_json(os.environ[GUARD_VARIABLE])

    def refuse(attempt: str) -> NoReturn:
        program = os.path.basename(sys.argv[0]) if sys.argv and sys.argv[0] != '-c' else 'python'
        own.report_refusal(f'{attempt}, by the process {program}')
        raise RuntimeError(
            f'Kubeling refused {attempt}, because that is your own cluster. {ALLOW_VARIABLE}=1 allows it.'
        )

    guard = Guard(own, refuse)
    GuardHooks(lambda: guard)
