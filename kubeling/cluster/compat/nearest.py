"""Finds the Kubernetes release, gates and APIs that come nearest to what a project asks of another tool.

Such a project was not written for Kubeling. Most of its tests pass without the rest, so that gets a warning.
"""

from collections.abc import Callable, Collection, Iterable
from functools import partial

from kcore.bad_setting import BadSetting
from kcore.features.choice import ReleaseChoice, RequestedChoice
from kcore.features.gates import refuse_removed
from kcore.features.table import NEWEST, OLDEST_RELEASE

Warn = Callable[[str], None]


def release(minor: int, source: str, warn: Warn) -> str:
    """The served release that is nearest to 1.`minor`, which `source` asks for."""
    served = min(max(minor, OLDEST_RELEASE), NEWEST)
    if served != minor:
        warn(
            f'{source} asks for Kubernetes 1.{minor}; '
            f'Kubeling serves 1.{OLDEST_RELEASE} to 1.{NEWEST} and takes 1.{served}'
        )
    return f'1.{served}'


def choice(version: str | None, gates: Collection[str], apis: Iterable[str], warn: Warn) -> RequestedChoice:
    """Request a release with the gates and APIs that it can have, and warn of the others.

    Raises BadSetting for a wrong release, and for a gate with which the other tool would not start either.
    """
    release = ReleaseChoice.of(RequestedChoice(version)).release
    refuse_removed(release, gates)

    def accepted(setting: str, check: Callable[[], object]) -> bool:
        try:
            check()
        except BadSetting as e:
            warn(f'{setting} is ignored: {str(e).partition(": ")[2]}')
            return False
        return True

    def check_api(setting: str) -> None:
        from kapi.release.apis import served_kinds  # noqa: PLC0415 — it imports all kinds

        served_kinds(ReleaseChoice.of(RequestedChoice(version, kept, (setting,))))

    kept = tuple(g for g in gates if accepted(g, partial(ReleaseChoice.of, RequestedChoice(version, (g,)))))
    return RequestedChoice(version, kept or None, tuple(a for a in apis if accepted(a, partial(check_api, a))) or None)
