"""A check of file capabilities, which holds for every kind of user."""

import struct

from tests.support.containers.isolation import built, secured
from tests.support.needs import which
from tests.support.registry.content import Entry
from tests.support.registry.packages import files

HARDENED = {'seccompProfile': {'type': 'RuntimeDefault'}, 'allowPrivilegeEscalation': False}


async def check_file_capabilities(pods):
    bind_and_raw = 1 << 10 | 1 << 13
    attribute = struct.pack('<5I', 0x02000001, bind_and_raw, 0, 0, 0).decode()
    [grep, *_] = files(which('grep'))
    image = built(pods, [Entry('bin/capable', grep.data, pax={'SCHILY.xattr.security.capability': attribute})])
    context = secured(
        runAsUser=1000, capabilities={'drop': ['ALL'], 'add': ['NET_BIND_SERVICE', 'NET_RAW']}, **HARDENED
    )
    for name, program, wanted in (('p', 'capable', bind_and_raw), ('q', 'grep', 0)):
        found = await pods.output(name, program, 'CapPrm', '/proc/self/status', image=image, **context)
        assert int(found.split()[1], 16) == wanted
