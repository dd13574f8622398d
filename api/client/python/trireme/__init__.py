"""A client of trireme.v1. It fails over between masters, applies each write once, and resumes watches."""

from .client import Client, ref
from .config import Config, ConfigError
from .connection import OutcomeUnknown

__all__ = ["Client", "Config", "ConfigError", "OutcomeUnknown", "ref"]
