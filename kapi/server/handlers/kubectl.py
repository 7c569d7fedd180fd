"""Keeps `kubectl delete` from waiting for the successor of the object that it has deleted.

Up to 1.35, kubectl gets the deleted object and compares its uid. Then it lists and watches the name, and compares no
uid. If the object is replaced in between, as a StatefulSet's pod is within milliseconds here, kubectl waits for ever.
The deleted object has a deletionTimestamp as long as it exists, so that list and watch show only objects with one.

`kubectl wait --for=delete` gets no such help. It knows no uid in any release, so on every cluster it waits for the
object that has the name when it looks. That may rightly be an object whose deletion has not begun.
Source: kubectl pkg/cmd/wait/delete.go and wait.go.
"""

from dataclasses import replace

from kapi.registry.options import ListOptions, list_options
from kapi.server.context import Context


def read_options(ctx: Context) -> ListOptions:
    """The options of a list or watch, narrowed for the client that asks. Raises InvalidObject and BadRequest."""
    has_watch_list = ctx.server.gates.is_enabled('WatchList')
    options = list_options(ctx.info.query, hides_built_ins=ctx.hides_built_ins, has_watch_list=has_watch_list)
    if ctx.headers.get('Kubectl-Command') != 'kubectl delete':
        return options
    if ctx.info.verb == 'watch':
        return replace(options, only_terminating=True)
    if not options.resource_version:  # by this list the command finds what to delete
        return options
    # Read the newest state: a cache that has not seen the deletion begin would leave the object out, and end the wait.
    return replace(options, only_terminating=True, resource_version='', match='')
