"""Builds workloads and their pod templates."""

CONTAINERS = [{'name': 'c', 'image': 'x', 'resources': {'requests': {'cpu': '100m'}}}]


def template(app: str, **spec) -> dict:
    return {'metadata': {'labels': {'app': app}}, 'spec': {'containers': CONTAINERS, **spec}}


def workload(app: str, **spec) -> dict:
    return {'selector': {'matchLabels': {'app': app}}, 'template': template(app), **spec}
