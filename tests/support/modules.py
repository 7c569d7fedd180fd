"""The product's modules."""

from kubeling.packages import PACKAGES
from scripts.imports import ROOT, module_files

ALL = {name: path for package in PACKAGES for name, path in module_files(ROOT, package).items()}
"""The file of each module, by the module's name."""
