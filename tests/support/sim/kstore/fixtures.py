"""Simulations say what went wrong by themselves: logs of a thousand virtual seconds would only cost time."""

import logging

import pytest
import structlog


@pytest.fixture(autouse=True)
def quiet() -> None:
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
