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
from trireme import aio, ref, write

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
        mirror = await self.enterAsyncContext(await self.client.mirror(self.name))
        transaction, _ = await self.client.atomically(lambda tx: asyncio.sleep(0, tx))
        for wrapper in (self.client, session, await session.lock(self.name), mirror, transaction):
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

    async def test_a_mirror_has_the_programs_own_transactions(self):
        target = ref("v1", "configmaps", "default", f"o{self.name[1:]}")

        async def increment(tx):
            entry, found = await asyncio.gather(tx.get(self.name), tx.get_object(target))
            count = str(int(entry.value) + 1 if entry else 1)
            body = {"metadata": {"name": target.name}, "data": {"count": count}}
            tx.write(write.put(self.name, count), (write.patch_object if found else write.create_object)(target, body))
            return count

        keys = await self.enterAsyncContext(await self.client.mirror(self.name))
        objects = await self.enterAsyncContext(await self.client.mirror_objects(target))
        updates = keys.changes()
        before = (await anext(updates)).view
        await self.give_up(anext(updates))
        counts, revisions = zip(*await asyncio.gather(*(self.client.atomically(increment) for _ in range(5))), strict=True)
        self.assertCountEqual(counts, "12345")
        self.assertEqual((await keys.wait_for(max(revisions)))[self.name].value, b"5")
        self.assertEqual((await objects.wait_for(max(revisions)))[f"default/{target.name}"]["data"], {"count": "5"})
        self.assertEqual(([change.old for change in (await anext(updates)).changes], len(before)), ([None], 0))

        await self.give_up(keys.wait_for(1 << 50))
        keys.close()
        self.assertEqual([update async for update in updates if not update.changes], [])
        await self.until_no_job_runs()

    async def test_a_cancelled_decision_writes_nothing(self):
        async def decide(tx):
            tx.write(write.put(self.name, "v"))
            await asyncio.Future()

        await self.give_up(self.client.atomically(decide))
        await self.until_no_job_runs()
        self.assertIsNone(await self.client.get(self.name))

    async def test_work_is_cancelled_at_a_loss_and_with_its_lead(self):
        reports = asyncio.Queue()

        async def work(lock):
            reports.put_nowait(lock.key)
            try:
                await asyncio.Future()
            finally:
                # Its cleanup may make calls, and comes before the resignation.
                reports.put_nowait((await self.client.transact([lock.guard()], [])).succeeded)

        leading = asyncio.ensure_future(self.client.lead(self.name, "a", work, 600))
        await self.client.delete(await reports.get())
        self.assertIs(await reports.get(), False)
        self.assertEqual(await reports.get(), (await self.client.leader(self.name)).key)
        leading.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await leading
        self.assertEqual((reports.get_nowait(), await self.client.leader(self.name)), (True, None))

    async def test_lead_passes_on_the_result_or_the_error_of_its_work(self):
        self.assertEqual(await self.client.lead(self.name, "a", lambda _: asyncio.sleep(0, "done")), "done")
        with self.assertRaises(grpc.RpcError) as refusal:
            await self.client.lead(self.name, "a", lambda _: self.client.get_object(ref("v1", "configmaps", "default", "absent")))
        self.assertEqual(refusal.exception.code(), grpc.StatusCode.NOT_FOUND)


if __name__ == "__main__":
    unittest.main()
