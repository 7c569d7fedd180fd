"""Keeps `kubectl delete` from waiting for the successor of the object that it has deleted.

Up to 1.35, kubectl gets the deleted object and compares its uid. Then it lists and watches the name, and compares no
uid. If the object is replaced in between, as a StatefulSet's pod is within milliseconds here, kubectl waits for ever.
The deleted object has a deletionTimestamp as long as it exists, so that list and watch show only objects with one.
Source: kubectl pkg/cmd/wait/delete.go.
"""

from __future__ import annotations

from dataclasses import replace

from kapi.registry.options import ListOptions, list_options
from kapi.server.context import Context


def read_options(ctx: Context) -> ListOptions:
    """The options of a list or watch, narrowed for the client that asks. Raises InvalidObject and BadRequest."""
    options = list_options(ctx.info.query, hides_built_ins=ctx.hides_built_ins)
    if ctx.headers.get('Kubectl-Command') != 'kubectl delete':
        return options
    # The list by which the command finds what to delete names no version.
    is_waiting = ctx.info.verb == 'watch' or options.resource_version == '0'
    return replace(options, only_terminating=is_waiting)
