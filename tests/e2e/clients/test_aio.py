"""The Python client for asyncio. KUBECONFIG names a cluster."""

import asyncio
import dataclasses
import inspect
import socket
import threading
import time
import unittest
import uuid

import grpc
import trireme
from trireme import aio, ref

# Far longer than anything takes on a busy machine.
LIMIT_SECONDS = 60
# For waits that must not end.
SHORT_SECONDS = 0.2


class Aio(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.client = await self.enterAsyncContext(aio.Client())
        self.name = f"/{uuid.uuid4()}"

    async def eventually(self, condition):
        deadline = time.monotonic() + LIMIT_SECONDS
        while not await condition():
            self.assertLess(time.monotonic(), deadline)
            await asyncio.sleep(0.01)

    async def until_candidates(self, count):
        async def has_them():
            return len((await self.client.get_prefix(f"{self.name}/"))[0]) == count

        await self.eventually(has_them)

    async def until_no_job_runs(self):
        async def is_idle():
            return all(thread.name != "trireme-job" for thread in threading.enumerate())

        await self.eventually(is_idle)

    async def give_up(self, waiting):
        with self.assertRaises(asyncio.TimeoutError):
            await asyncio.wait_for(waiting, SHORT_SECONDS)

    async def test_it_has_every_method_of_the_blocking_library(self):
        session = await self.enterAsyncContext(await self.client.session())
        for wrapper in (self.client, session, await session.lock(self.name)):
            methods = {name for name, _ in inspect.getmembers(wrapper.blocking, inspect.ismethod) if not name.startswith("_")}
            self.assertEqual(methods - set(dir(wrapper)), set())

    async def test_results_and_refusals_arrive(self):
        revisions = await asyncio.gather(*(self.client.put(f"{self.name}/{number}", "v") for number in range(50)))
        entries, _ = await self.client.get_prefix(self.name)
        self.assertCountEqual([entry.mod_revision for entry in entries], revisions)
        with self.assertRaises(grpc.RpcError) as refusal:
            await self.client.get_object(ref("v1", "configmaps", "default", "absent"))
        self.assertEqual(refusal.exception.code(), grpc.StatusCode.NOT_FOUND)

    async def test_a_cancelled_call_ends_its_thread(self):
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        config = dataclasses.replace(trireme.Config.from_environment(), masters=[f"127.0.0.1:{silent.getsockname()[1]}"])
        async with aio.Client(config, timeout=10 * LIMIT_SECONDS) as client:
            await self.give_up(client.put(self.name, "v"))
            await self.until_no_job_runs()

    async def test_a_cancelled_wait_for_a_change_loses_none(self):
        async with await self.client.watch(self.name) as events:
            await self.give_up(anext(events))
            written = [await self.client.put(self.name, value) for value in "ab"]
            self.assertEqual([(await anext(events)).entry.mod_revision for _ in written], written)
            rest = asyncio.ensure_future(anext(events, "ended"))
        self.assertEqual(await rest, "ended")

    async def test_a_cancelled_waiter_leaves_the_queue(self):
        async with await self.client.session(600) as session:
            async with await session.lock(self.name) as first:
                cancelled = asyncio.ensure_future(session.lock(self.name))
                await self.until_candidates(2)
                waiting = asyncio.ensure_future(session.lock(self.name))
                await self.until_candidates(3)
                cancelled.cancel()
                await self.until_candidates(2)
                self.assertIsNone(await session.try_lock(self.name))
            second = await waiting
            self.assertGreater(second.token, first.token)
            self.assertFalse((await self.client.txn(compares=[first.guard()])).succeeded)
            self.assertTrue((await self.client.txn(compares=[second.guard()])).succeeded)

    async def test_a_lock_that_a_cancelled_task_has_got_is_released(self):
        async with await self.client.session(600) as session:
            late = asyncio.ensure_future(session.try_lock(self.name))
            await asyncio.sleep(0)
            # The loop stands still until the lock is held, so the task has not heard of it.
            for thread in threading.enumerate():
                if thread.name == "trireme-job":
                    thread.join()
            self.assertIsNotNone(self.client.blocking.leader(self.name))
            late.cancel()
            await self.until_candidates(0)

    async def test_waits_end_with_their_task_or_their_session(self):
        session = await self.client.session(600)
        lock = await session.lock(self.name)
        for waiting in (session.wait(), lock.wait(), self.client.wait_for_outage()):
            await self.give_up(waiting)
        await self.until_no_job_runs()
        self.assertTrue(session.is_alive())

        ends = asyncio.gather(session.wait(), lock.wait())
        await session.close()
        self.assertEqual(await ends, [True, True])


if __name__ == "__main__":
    unittest.main()
