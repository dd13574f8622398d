"""The start pages, as in namespaces."""

from lifecycle import test_start_pages


class StartPages(test_start_pages.StartPages):
    pass
