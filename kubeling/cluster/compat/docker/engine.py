"""What the stand-in says of itself. Scripts compare these versions before they use a flag."""

import os

import psutil

from kcore import __version__
from kcore.meta.objects import Obj
from kubeling.build import cache
from kubeling.build.platforms import Platform

VERSION = '28.0.0'
"""The release of Docker whose command line the stand-in follows."""
BUILD = f'kubeling-{__version__}'
BUILDX = f'github.com/docker/buildx v0.21.0 {BUILD}'
BUILDER_HEADINGS = {'Name': 'NAME/NODE', 'Driver': 'DRIVER/ENDPOINT', 'Status': 'STATUS', 'Platforms': 'PLATFORMS'}
CONTEXT = 'default'
CONTEXT_HEADINGS = {'Name': 'NAME', 'Description': 'DESCRIPTION', 'DockerEndpoint': 'DOCKER ENDPOINT'}
VERSION_TEXT = """{{range $side, $it := .}}{{$side}}: {{.Platform.Name}}
 Version:      {{.Version}}
 API version:  {{.APIVersion}}
 OS/Arch:      {{.Os}}/{{.Arch}}
{{end}}"""
FIELDS_TEXT = '{{range $key, $value := .}}{{$key}}: {{println $value}}{{end}}'


def version() -> Obj:
    side = {
        'Platform': {'Name': f"Kubeling {__version__}'s stand-in"},
        'Version': VERSION,
        'APIVersion': '1.48',
        'Os': 'linux',
        'Arch': Platform.own().architecture,
    }
    return {'Client': side, 'Server': side}


def info() -> Obj:
    """The fields of `docker info` that scripts ask for, and that have a true value without an engine."""
    machine = os.uname()
    return {
        'Name': machine.nodename,
        'ServerVersion': VERSION,
        'Driver': 'kubeling',
        'DockerRootDir': str(cache.location()),
        'OSType': 'linux',
        'OperatingSystem': machine.sysname,
        'KernelVersion': machine.release,
        'Architecture': machine.machine,
        'NCPU': os.cpu_count(),
        'MemTotal': psutil.virtual_memory().total,
        'CgroupDriver': 'cgroupfs',
        'CgroupVersion': '1' if os.path.isdir('/sys/fs/cgroup/memory') else '2',
        'SecurityOptions': ['name=seccomp,profile=builtin', *(['name=rootless'] if os.geteuid() else ())],
        'DriverStatus': [],
        'Runtimes': {},
        'Labels': [],
        'ExperimentalBuild': False,
        'Swarm': {'LocalNodeState': 'inactive'},
        'IndexServerAddress': 'https://index.docker.io/v1/',
        'ClientInfo': {'Context': CONTEXT, 'Version': VERSION, 'Plugins': [{'Name': 'buildx'}]},
    }


def context() -> Obj:
    """Describe the one context, which has no socket."""
    return {'Name': CONTEXT, 'Current': True, 'Description': "Kubeling's stand-in", 'DockerEndpoint': ''}


def builder(name: str = 'default') -> Obj:
    """Describe the one builder, which answers to every name."""
    return {'Name': name, 'Driver': 'docker', 'Status': 'running', 'Platforms': str(Platform.own())}
