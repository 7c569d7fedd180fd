"""The C library's sources of host names. Source: nsswitch.conf(5), nss-resolve(8)."""

import re


def files_and_dns(text: str) -> str:
    """An nsswitch.conf by which only /etc/hosts and the servers of resolv.conf resolve host names.

    A daemon of the machine, such as systemd-resolved, knows no name of the cluster, and its answer would be final.
    """
    return re.sub(r'(?m)^[ \t]*hosts:(?![ \t]*files[ \t]+dns[ \t]*$).*', 'hosts: files dns', text)
