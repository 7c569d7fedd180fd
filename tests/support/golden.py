"""The guard of the switches that replace expected outputs by actual ones."""

import os

import pytest


def refuse_in_ci(switch: str) -> None:
    """Fail the test if `CI` is set: with such a switch no comparison with a golden file could fail."""
    if os.environ.get('CI'):
        pytest.fail(f'{switch} would replace the expected output, so it is refused while CI is set', pytrace=False)
