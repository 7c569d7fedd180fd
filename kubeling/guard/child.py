"""The guard of a Python process that a test or `kctl cluster run` has started."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from typing import NoReturn

from .connections import Guard
from .hooks import GuardHooks
from .own import ALLOW_VARIABLE, GUARD_VARIABLE, OwnCluster
from .variables import with_guard

_OF_POD = ('KUBERNETES_SERVICE_HOST', 'KUBERNETES_SERVICE_PORT')


def install() -> None:
    own = OwnCluster.from_json(os.environ[GUARD_VARIABLE])

    def refuse(attempt: str) -> NoReturn:
        program = os.path.basename(sys.argv[0]) if sys.argv and sys.argv[0] != '-c' else 'python'
        own.report_refusal(f'{attempt}, by the process {program}')
        raise RuntimeError(
            f'Kubeling refused {attempt}, because that is your own cluster. {ALLOW_VARIABLE}=1 allows it.'
        )

    kubeconfig = os.environ.get('KUBECONFIG', os.devnull)

    def make_harmless(environment: Mapping[str, str]) -> dict[str, str]:
        if own.is_default_in(environment):
            environment = {name: value for name, value in environment.items() if name not in _OF_POD}
            environment |= {'KUBECONFIG': kubeconfig}
            if own.is_default_in(environment):
                refuse('a process with the default kubeconfig')
        return with_guard(environment, own)

    guard = Guard(own, refuse, make_harmless)
    GuardHooks(lambda: guard)
