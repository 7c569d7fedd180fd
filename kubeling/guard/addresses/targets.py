"""The addresses of a test cluster, and the way to them."""

import re
from pathlib import Path
from typing import NamedTuple

RESOLV_CONF = Path('/etc/resolv.conf')


class Target(NamedTuple):
    """A cluster with private addresses."""

    ranges: tuple[str, ...]
    """Those of its pods and Services."""
    agents: tuple[str, ...] = ()
    """`HOST:PORT` of each node agent that can connect to them. Simulated pods have none."""
    credentials: tuple[str, ...] = ()
    """The files of the certificate, its key and the authority for requests to the agents."""

    @classmethod
    def from_json(cls, fields: list[list[str]]) -> Target:
        return cls(*map(tuple, fields))


def name_servers(file: Path | None = None) -> list[str]:
    """The name servers of the machine, or those of another file like its resolv.conf."""
    try:
        return re.findall(r'(?m)^nameserver\s+(\S+)', (file or RESOLV_CONF).read_text(errors='replace'))
    except OSError:  # then the machine's programs find none either
        return []
