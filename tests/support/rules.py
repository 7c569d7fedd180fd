"""Tables in which each row states a rule."""

import pytest


def rules(names: str, table: dict[str, tuple]) -> pytest.MarkDecorator:
    """Run a test for each row. A row's key is its rule, and its tuple has the values for the `names`."""
    return pytest.mark.parametrize(names.split(), table.values(), ids=table)
