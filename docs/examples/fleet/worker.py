"""The workers run each Machine once. When one dies, the others take its Machines."""
# mypy: disable-error-code="import-not-found"

import asyncio
import socket
from functools import partial

import trireme
from trireme import aio, condition, write

HOST = socket.gethostname()
machine = partial(trireme.ref, "fleet.example.com/v1", "machines", "fleet")


async def run(client: aio.Client, name: str, uid: str, lock: aio.Lock) -> None:
    claim = write.patch_object(machine(name, "status"), {"status": {"worker": HOST}})
    while True:
        try:
            result = await client.transact([lock.guard(), condition.object_uid(machine(name), uid)], [claim])
            break
        except trireme.WriteFailed as error:  # A policy or a webhook has refused this Machine. The others go on.
            print(f"cannot claim {name}: {error.details()}", flush=True)
            await asyncio.sleep(5)
    if result.succeeded:
        print(f"runs {name}", flush=True)
        await asyncio.Future()  # The Machine's work goes here. It is cancelled when the lock is lost.


async def main() -> None:
    async with aio.Client() as client, await client.mirror_objects(machine()) as machines, asyncio.TaskGroup() as group:
        tasks: dict[str, asyncio.Task[None]] = {}
        async for update in machines.changes():
            names = {each["metadata"]["uid"]: each["metadata"]["name"] for each in update.view.values()}
            for uid in tasks.keys() - names.keys():
                tasks.pop(uid).cancel()
            for uid in names.keys() - tasks.keys():
                tasks[uid] = group.create_task(client.lead(f"/fleet/machines/{uid}", HOST, partial(run, client, names[uid], uid), 5))


asyncio.run(main())
