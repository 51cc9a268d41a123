"""websocket-api.md 14, C-54: for each seed a session, a stream of 10 000 events, and its owner killed somewhere in it.

TANDEM_STREAMS says how many seeds, TANDEM_SEED which is the first. The node that survives makes the events, so that the list of
what must come is known beforehand; those of a node that dies are the matter of rounds.py.
"""

import asyncio
import json
import os
import random
from asyncio import to_thread

import lab
from lab import ADDRESS, KEY, PORT, TLS, order, other, whole
from talk import mark_of, safe

LENGTH, BURST = 10_000, 250
# What is made and not yet read stays below the 1 000 messages of a cache, beyond which nothing is promised.
AHEAD = 3 * BURST
STREAMS, SEED = int(os.environ.get("TANDEM_STREAMS", 1)), int(os.environ.get("TANDEM_SEED", 1))


def request(mark):
    body = json.dumps({"ids": [f"mark-{mark}"]})
    return f"POST /api/v1/alarms/acknowledge HTTP/1.1\r\nhost: node\r\nauthorization: Bearer {KEY}\r\ncontent-length: {len(body)}\r\n\r\n{body}"


async def make(node, marks, room):
    """As `talk.emit`, but a burst does not wait for each reply."""
    replies, requests = await asyncio.open_connection(ADDRESS[node], PORT, ssl=TLS)
    for first in range(0, len(marks), BURST):
        await room.acquire()
        requests.write("".join(map(request, marks[first : first + BURST])).encode())
        for _ in range(BURST):
            await replies.readuntil(b"HTTP/1.1 409")
    requests.close()


async def stream(seed):
    """Gives how many messages were replayed."""
    dice, got, room = random.Random(seed), [], asyncio.Semaphore(AHEAD // BURST)
    owner, fatal, is_heard_out = dice.choice("ab"), dice.randrange(LENGTH), dice.random() < 0.5
    reference = range(seed * LENGTH, (seed + 1) * LENGTH)
    talk = await safe(owner)

    def take():
        for mark in filter(None, map(mark_of, talk.seen)):
            got.append(mark)
            if len(got) % BURST == 0:
                room.release()
        talk.seen.clear()

    async def read(count):
        while len(got) < count:
            await talk.read()
            take()

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(make(other(owner), reference, room))
        await read(fatal)
        await to_thread(order, f"kill {owner}")
        # What is on its way is read, or lost with the connection.
        if is_heard_out:
            await talk.closed()
        talk.drop()
        take()
        talk, response = await talk.moved(other(owner))
        assert response["recovered"] and response["previous_node"] == owner, response
        take()
        tasks.create_task(to_thread(lambda: (order(f"start {owner}"), whole())))
        await read(LENGTH)
    await talk.ask("logout")
    take()
    assert got == list(reference), f"seed {seed}: {len(got)} messages, without {sorted(set(reference) - set(got))[:20]}"
    return response["buffered_messages_count"]


async def c54_the_owner_dies_anywhere_in_ten_thousand_messages():
    replayed = []
    for seed in range(SEED, SEED + STREAMS):
        print(f"  seed {seed}")
        replayed.append(await stream(seed))
    print(f"  seeds {SEED} to {seed}, {LENGTH} messages each: all as the reference; {sum(map(bool, replayed))} had a replay, of up to {max(replayed)}")


lab.run(c54_the_owner_dies_anywhere_in_ten_thousand_messages)
