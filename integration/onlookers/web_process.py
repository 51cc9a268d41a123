"""The process that serves HTTPS: what it cannot do, and what its death or a hang affects."""

import asyncio
import os
import re
import signal
import subprocess
from pathlib import Path

import lab
from talk import MARKS, Talk, made


def web_process(node):
    sockets = subprocess.check_output(lab.inside(f"host {node}", "ss", "-Hltnp", f"sport = :{lab.PORT}"), text=True)
    [pid] = set(re.findall(r'"tandem-web",pid=(\d+)', sockets))
    return int(pid)


def case_it_has_no_privileges_files_or_keys():
    process = Path(f"/proc/{web_process('a')}")
    status = dict(line.split(":\t", 1) for line in (process / "status").read_text().splitlines())
    assert [int(status[it], 16) for it in ["CapEff", "CapPrm", "CapAmb", "Seccomp", "NoNewPrivs"]] == [0, 0, 0, 2, 1], status
    # A lab without root has only one user, and cannot inspect the process.
    if Path("/proc/self/uid_map").read_text().split()[2] != "1":
        assert "0" not in status["Uid"].split() + status["Gid"].split()
        opened = {os.readlink(it).split(":")[0] for it in (process / "fd").iterdir()}
        assert opened <= {"socket", "pipe", "anon_inode", "/dev/null"}, opened


async def case_its_death_or_hang_costs_no_packet_and_no_event():
    active = await asyncio.to_thread(lab.whole)
    ping = await asyncio.create_subprocess_exec(*lab.inside("client a", "ping", "-i", "0.02", "-w", "120", "203.0.113.10"), stdout=subprocess.PIPE)
    replies = asyncio.create_task(ping.stdout.read())
    node, talk = lab.order(f"pid {active}"), await Talk.session(MARKS, node=active)
    for fault in [signal.SIGKILL, signal.SIGSTOP]:
        pid = web_process(active)
        os.kill(pid, fault)
        await talk.closed()
        marks = await made(lab.other(active), 2)
        await asyncio.to_thread(lab.until, "the next process", lambda: lab.get(active, "/system/version"))
        talk, _ = await talk.moved(active)
        if marks[-1] not in talk.marks():
            await talk.upto(marks[-1])
        assert talk.marks()[-2:] == marks and web_process(active) != pid
    ping.send_signal(signal.SIGINT)
    numbers = [int(it) for it in re.findall(rb"from 203.0.113.10: icmp_seq=(\d+)", await replies)]
    assert len(numbers) > 50 and numbers == list(range(1, len(numbers) + 1))
    assert (lab.order(f"pid {active}"), await asyncio.to_thread(lab.whole)) == (node, active)


lab.run(*lab.cases(globals(), "case_"))
