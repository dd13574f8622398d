apiVersion: fleet.example.com/v1
kind: Fleet
metadata: {name: web, namespace: fleet}
spec: {size: 3}
