"""All scenarios. Importing a module registers those in it."""

import importlib
import pkgutil

from ..scenario import SCENARIOS

__all__ = ["SCENARIOS"]

for module in pkgutil.iter_modules(__path__):
    importlib.import_module(f"{__name__}.{module.name}")
