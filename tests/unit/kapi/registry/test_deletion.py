"""What a DELETE does to an object that is being deleted already."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from kapi.kinds.core.pod import KIND as PODS
from kapi.registry.deletion import finished, mark
from kapi.registry.options import DeleteOptions
from kcore.meta.times import parse_time

NOW = datetime(2030, 1, 1, tzinfo=UTC)


def pod(**more: Any) -> dict[str, Any]:
    meta = {'name': 'p', 'namespace': 'n', 'uid': 'u', 'resourceVersion': '1'}
    return {'metadata': meta, 'spec': {'nodeName': 'node', 'terminationGracePeriodSeconds': 30, **more}}


def delete(obj: dict[str, Any], wanted_s: int | None, after_s: float = 0) -> dict[str, Any]:
    return mark(PODS, obj, DeleteOptions(grace_period_s=wanted_s), NOW + timedelta(seconds=after_s))


@pytest.mark.parametrize(
    ('again_s', 'after_s', 'grace_s', 'end_s'),
    [
        (None, 5, 600, 600),  # the spec's 30 s are not asked for
        (900, 5, 600, 600),
        (60, 5, 60, 60),
        (60, 90, 1, 90),  # the shorter time is over: the node has a last second
    ],
)
def test_a_second_delete_shortens_the_grace_period_only_if_it_asks_to(
    again_s: int | None, after_s: float, grace_s: int, end_s: int
) -> None:
    first = delete(pod(), 600)
    second = delete(first, again_s, after_s)
    meta = second['metadata']
    assert meta['deletionGracePeriodSeconds'] == grace_s
    assert parse_time(meta['deletionTimestamp']) == NOW + timedelta(seconds=end_s)


def test_a_delete_without_grace_removes_at_once() -> None:
    first = delete(pod(), None)
    assert finished(PODS, delete(first, 0, 5))
