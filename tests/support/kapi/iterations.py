"""Counts the work of each event-loop iteration, so that a test can tell whether a request lets others run."""

import asyncio


def calls_by_iteration(monkeypatch, owner, name):
    """Spy on a function. The result gets a list of its last arguments for each event-loop iteration that calls it."""
    iterations = []
    current = []
    function = getattr(owner, name)

    def end_iteration():
        iterations.append(current.copy())
        current.clear()

    def spy(*arguments):
        if not current:
            asyncio.get_running_loop().call_soon(end_iteration)
        current.append(arguments[-1])
        return function(*arguments)

    monkeypatch.setattr(owner, name, spy)
    return iterations
