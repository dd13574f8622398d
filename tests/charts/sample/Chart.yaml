apiVersion: v2
name: sample
description: A stand-in for the charts of PostgreSQL, Redis and Prometheus, with their workloads and claims.
version: 1.0.0
