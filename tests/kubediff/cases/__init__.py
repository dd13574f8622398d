"""What kubediff sends. Data only: add a line to compare more.

Addresses and hosts are from the ranges for documentation, and no webhook or policy here matches a real resource.
"""
