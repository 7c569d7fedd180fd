"""The top-level packages of the distribution. pytest imports this module in every run."""

PACKAGES = ('kcore', 'kstore', 'kclient', 'kapi', 'kcontrol', 'knode', 'kingress', 'kctl', 'kubeling')
