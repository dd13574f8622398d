"""Compares the responses and watch events of Trireme and kube-apiserver. See README.md."""
