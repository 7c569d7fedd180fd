"""Whole numbers or percentages (`IntOrString`), as rollout bounds use them."""


def resolve_percentage(value: int | str | None, total: int, *, up: bool) -> int:
    """Resolve a number or a percentage of `total`, rounded up or down. None is 0. Raises ValueError on other text."""
    if value is None:
        return 0
    if isinstance(value, int):
        return value
    if not value.endswith('%'):
        raise ValueError(f'{value!r} is neither a number nor a percentage')
    exact = int(value[:-1]) * total
    return -(-exact // 100) if up else exact // 100


def rollout_bounds(surge: int | str | None, unavailable: int | str | None, replicas: int) -> tuple[int, int]:
    """A rollout's maxSurge and maxUnavailable as counts. They are never both 0, since nothing could move then."""
    extra = resolve_percentage(surge, replicas, up=True)
    missing = resolve_percentage(unavailable, replicas, up=False)
    return (extra, missing) if extra or missing else (0, 1)
