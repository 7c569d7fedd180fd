"""The addresses of two machines and their pods."""

from __future__ import annotations

import os
from ipaddress import IPv4Network

NET = f'127.{20 + os.getpid() % 20}'
NEAR, FAR = IPv4Network(f'{NET}.1.0/24'), IPv4Network(f'{NET}.2.0/24')
VIP, CLIENT, POD = str(NEAR[200]), str(NEAR[7]), str(FAR[5])
