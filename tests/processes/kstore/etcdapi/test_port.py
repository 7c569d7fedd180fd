"""A member's process imports only those parts of the etcd API that its clients use."""

import subprocess
import sys


def test_a_member_loads_the_etcd_api_only_as_far_as_its_clients_need_it():
    program = """import sys, kstore.server
assert not {'hpack', 'httptools', 'kstore.etcdapi.frontend'} & sys.modules.keys()
import kstore.etcdapi.frontend
assert not {'google.protobuf', 'prometheus_client', 'aiohttp'} & sys.modules.keys()"""
    subprocess.run([sys.executable, '-c', program], check=True)


def test_a_member_with_etcds_flags_loads_the_services_at_its_start():
    program = "import sys, kstore.standalone.launch; assert 'kstore.etcdapi.services' in sys.modules"
    subprocess.run([sys.executable, '-c', program], check=True)
