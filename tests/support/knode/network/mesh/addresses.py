"""The addresses of two machines and their pods."""

import os
from ipaddress import IPv4Network

NET = f'127.{20 + os.getpid() % 20}'
NEAR = IPv4Network(f'{NET}.1.0/24')
FAR = IPv4Network(f'{NET}.2.0/24')
VIP = str(NEAR[200])
CLIENT = str(NEAR[7])
POD = str(FAR[5])
