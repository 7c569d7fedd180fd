"""The holder of a cluster's pod networks. It is no child of the cluster's processes, and ends once it is unused."""

import os

import psutil

from kcore import hangs
from knode.network.netns.finding import find_holder
from knode.node.naming import pod_networks_name
from kubeling.cluster.directory.processes import wait_for_exit
from kubeling.cluster.settings.layout import Layout

END_S = 3.0
"""How long a resumed holder is given to find that it is unused."""


def holder_of(layout: Layout) -> psutil.Process | None:
    """This user's holder for the cluster with these addresses."""
    return find_holder(pod_networks_name(layout.api_urls()), os.getuid())


def let_holder_end(layout: Layout) -> None:
    """Resume a stopped holder, which would outlive the cluster. It is not killed: other terminals may still use it."""
    holder = holder_of(layout)
    if holder is not None and hangs.resume(holder):
        wait_for_exit([holder], END_S)
