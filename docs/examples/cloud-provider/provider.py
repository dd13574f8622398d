"""A cloud provider for machines behind one Linux router, on which it runs: provider.py LISTEN INVENTORY ADDRESS

Instances are the entries of a JSON file: {"n1": {"address": "192.0.2.11", "zone": "a", "state": "RUNNING"}}. Routes are the
router's. A load balancer is a TCP proxy at ADDRESS. Needs grpcio-tools, and the folder of cloud.proto in PYTHONPATH.
"""

import asyncio
import json
import random
import subprocess
import sys
from pathlib import Path

import grpc

cloud, services = grpc.protos_and_services("cloud.proto")
# Tells the cluster's routes from the router's others.
OURS = ["proto", "88"]


class Provider(services.CloudProviderServicer):
    def __init__(self, inventory, address):
        self.inventory, self.address, self.proxies = Path(inventory), address, {}

    def instances(self):
        return json.loads(self.inventory.read_text())

    async def GetInstance(self, node, context):
        if not (found := self.instances().get(node.name)):
            return cloud.Instance(state="DELETED")
        addresses = [{"type": "InternalIP", "address": found["address"]}, {"type": "Hostname", "address": node.name}]
        return cloud.Instance(state=found["state"], provider_id=f"router://{node.name}", zone=found["zone"], addresses=addresses)

    async def EnsureLoadBalancer(self, balancer, context):
        await self.DeleteLoadBalancer(balancer, context)
        if balancer.source_ranges or any(port.protocol != "TCP" for port in balancer.ports):
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, "only TCP without source ranges is balanced")
        for port in balancer.ports:
            backends = [(node.addresses[0].address, port.node_port) for node in balancer.nodes]
            server = await asyncio.start_server(proxy_to(backends), self.address, port.port)
            self.proxies.setdefault(balancer.uid, []).append(server)
        return cloud.LoadBalancerStatus(ips=[self.address], delivery="PROXIED")

    async def DeleteLoadBalancer(self, balancer, context):
        for server in self.proxies.pop(balancer.uid, []):
            server.close()
        return cloud.Empty()

    async def ListRoutes(self, _, context):
        names = {instance["address"]: name for name, instance in self.instances().items()}
        routes = json.loads(ip_route("show"))
        return cloud.Routes(routes=[{"destination_cidr": it["dst"], "node": {"name": names.get(it["gateway"])}} for it in routes])

    async def CreateRoute(self, route, context):
        ip_route("replace", route.destination_cidr, "via", self.instances()[route.node.name]["address"])
        return cloud.Empty()

    async def DeleteRoute(self, route, context):
        ip_route("flush", route.destination_cidr)
        return cloud.Empty()


def ip_route(*arguments):
    return subprocess.check_output(["ip", "-json", "route", *arguments, *OURS])


def proxy_to(backends):
    async def serve(from_client, to_client):
        from_node, to_node = await asyncio.open_connection(*random.choice(backends))
        await asyncio.gather(copy(from_client, to_node), copy(from_node, to_client), return_exceptions=True)
        to_node.close()
        to_client.close()
    return serve


async def copy(reader, writer):
    try:
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()
    finally:
        writer.write_eof()


async def main(listen, inventory, address):
    server = grpc.aio.server()
    services.add_CloudProviderServicer_to_server(Provider(inventory, address), server)
    server.add_insecure_port(listen)
    await server.start()
    await server.wait_for_termination()


asyncio.run(main(*sys.argv[1:]))
