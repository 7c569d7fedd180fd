"""The forms of a command line that kctl accepts for the sake of earlier releases, and kubectl does not."""

from __future__ import annotations

import os
from enum import StrEnum


class LenientForm(StrEnum):
    """A value is the sentence in the summary of a run."""

    EXEC = 'kubectl refuses a command without `--` before it.'
    JSONPATH = 'kubectl prints a JSONPath without braces as plain text. Put it into braces.'
    ENV_FILE = 'With kubectl, --from-env-file excludes --from-literal and --from-file.'


def record_form(form: LenientForm, subject: str) -> None:
    """Tell the run around this process, if there is one, that a command has relied on a form."""
    from kcore.contracts.gap_recorder import GapRecorder  # noqa: PLC0415 — it would delay each command
    from kcore.contracts.gaps import Gap, outer_collection  # noqa: PLC0415
    from kcore.env import Env  # noqa: PLC0415

    collection = outer_collection()
    if collection is not None:
        # A folder of its own, because commands may run at the same time. A run reads it as that of an API server.
        folder = collection / f'api-kctl-{form.name.lower()}-{os.getpid()}'
        GapRecorder(Env.real(), folder).record_case(Gap.API_REQUESTS, form.value, subject)
