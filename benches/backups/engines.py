"""The data of each engine, and its backup and restore without tsinfra."""

import shlex
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from cluster import MEMBERS, Cluster

HISTORY_MS = 400 * 86_400_000


def timed(work: Callable[[], object]) -> float:
    started = time.monotonic()
    work()
    return time.monotonic() - started


class Engine(ABC):
    """The rows are numbered. Each device in turn gets a run of rows, and the last row is two hours old."""

    rows: int
    devices: int
    run: int
    backup_keys: str
    # Writes a row to `m.live` twice a second, while the file /tmp/write exists.
    writer: str

    def __init__(self, cluster: Cluster, scale: float) -> None:
        self.cluster = cluster
        self.rows = round(self.rows * scale)
        self.devices = max(1, round(self.devices * scale))
        # Each later backup adds 1% of the rows.
        steps = self.rows * (1 + cluster.options.rounds / 100) / self.devices + self.run
        self.step_ms = int(HISTORY_MS / steps)
        self.start_ms = int(time.time() - 7200) * 1000 - HISTORY_MS

    def awk(self, numbers: range, action: str) -> str:
        """Returns a command that runs `action` for each row, with the variables `n`, `device` and `time`."""
        program = f"""BEGIN {{ srand({numbers.start}); for (n = {numbers.start}; n < {numbers.stop}; n++) {{
            device = int(n / {self.run}) % {self.devices}
            time = {self.start_ms} + (int(n / {self.run * self.devices}) * {self.run} + n % {self.run}) * {self.step_ms}
            {action}
        }} }}"""
        return f"LC_ALL=C awk {shlex.quote(program)}"

    @abstractmethod
    def numbers(self, query: str) -> list[int]:
        """Runs a query for one column of integers."""

    @abstractmethod
    def define(self) -> None: ...

    @abstractmethod
    def load(self, numbers: range) -> None: ...

    @abstractmethod
    def plain_backup(self) -> float: ...

    @abstractmethod
    def plain_restore(self) -> float: ...


class Tdengine(Engine):
    """Each row has 200 random characters, which take about 155 bytes on disk."""

    rows = 13_000_000
    devices = 100_000
    run = 13
    backup_keys = 'method = "files"'
    writer = "while [ -e /tmp/write ] && sleep 0.5; do taos -s 'INSERT INTO m.live VALUES (now, 1)'; done"

    def sql(self, text: str) -> str:
        output = self.cluster.in_member(f"taos -s {shlex.quote(text)} 2>&1")
        if "DB error" in output:
            raise SystemExit(output)
        return output

    def numbers(self, query: str) -> list[int]:
        self.sql(f"{query} >> /tmp/result")
        return [int(line) for line in self.cluster.in_member("touch /tmp/result; tail -n +2 /tmp/result; rm /tmp/result").split()]

    def define(self) -> None:
        self.sql("CREATE DATABASE m REPLICA 3 VGROUPS 3 BUFFER 96 WAL_RETENTION_PERIOD 0")
        self.sql("CREATE STABLE m.s (ts TIMESTAMP, n INT, v DOUBLE, text VARCHAR(200)) TAGS (device INT)")
        self.sql("CREATE TABLE m.live (ts TIMESTAMP, n INT)")

    def load(self, numbers: range) -> None:
        action = rf"""
            getline text
            first = (n - {numbers.start}) % 3000 == 0
            if (first) printf ";\nINSERT INTO"
            if (first || n % {self.run} == 0) printf " m.d%d USING m.s TAGS (%d) VALUES ", device, device
            printf "(%.0f,%d,%.3f,\"%s\")", time, n, rand(), text
        """
        self.cluster.in_member(f"""
            {{ base64 -w 200 /dev/urandom | {self.awk(numbers, action)} | tail -n +2; echo ';'; }} >/tmp/rows.sql
            taos -f /tmp/rows.sql >/dev/null
            rm /tmp/rows.sql
        """)

    def plain_backup(self) -> float:
        self.sql("FLUSH DATABASE m")
        # The links keep a merge from deleting files during the upload.
        self.cluster.in_restic("sleep 10; cp -al vnode ../plain; rm -r ../plain/*/wal")
        seconds = timed(lambda: self.cluster.in_restic("restic init; restic backup /volume/plain"))
        print("Files of one replica, in MiB:", self.cluster.in_restic("du -sm ../plain; rm -r ../plain").split()[0])
        return seconds

    def plain_restore(self) -> float:
        def restore(member: int) -> None:
            self.cluster.in_restic("restic restore latest --target plain; sync", member)

        self.sql("DROP DATABASE m")
        with ThreadPoolExecutor() as pool:
            return timed(lambda: list(pool.map(restore, MEMBERS)))


class Kaiwudb(Engine):
    rows = 20_000_000
    devices = 100
    run = 500
    backup_keys = "recheck_percent = 0"
    client = "/kaiwudb/bin/kwbase sql --certs-dir=/kaiwudb/certs --host=localhost --format=csv"
    writer = f"while [ -e /tmp/write ] && sleep 0.5; do echo 'INSERT INTO m.live VALUES (now(), 1, 1);'; done | {client}"
    columns = "(ts TIMESTAMPTZ NOT NULL, n INT, u DOUBLE, v DOUBLE) TAGS (device INT NOT NULL) PRIMARY TAGS (device)"

    def sql(self, text: str) -> str:
        return self.cluster.in_member(f"{self.client} -e {shlex.quote(text)}")

    def numbers(self, query: str) -> list[int]:
        return [int(line) for line in self.sql(query).splitlines()[1:]]

    def url(self, directory: str) -> str:
        return f"'nodelocal://{self.numbers('SHOW node_id')[0]}/{directory}'"

    def define(self) -> None:
        self.sql("CREATE TS DATABASE m")
        self.sql(f"CREATE TABLE m.s {self.columns}")
        self.sql("CREATE TABLE m.live (ts TIMESTAMPTZ NOT NULL, n INT) TAGS (device INT NOT NULL) PRIMARY TAGS (device)")

    def load(self, numbers: range) -> None:
        directory = "/kaiwudb/deploy/kwdb-container/extern/load"
        action = r'printf "%.0f,%d,%.3f,%.3f,%d\n", time, n, rand() * 1000, rand() * 1000, device'
        self.cluster.in_member(f"mkdir -p {directory}; {self.awk(numbers, action)} >{directory}/rows.csv")
        self.sql(f"IMPORT INTO m.s CSV DATA ({self.url('load')})")

    def plain_backup(self) -> float:
        export = f"EXPORT INTO CSV {self.url('plain')} FROM SELECT * FROM m.s"
        seconds = timed(lambda: self.sql(export))
        seconds += timed(lambda: self.cluster.in_restic("restic init; restic backup extern/plain"))
        print("CSV files, in MiB:", self.cluster.in_restic("du -sm extern/plain; rm -r extern/plain").split()[0])
        return seconds

    def plain_restore(self) -> float:
        self.sql("CREATE TS DATABASE plain")
        self.sql(f"CREATE TABLE plain.s {self.columns}")
        load = f"IMPORT INTO plain.s CSV DATA ({self.url('plain')})"
        seconds = timed(lambda: self.cluster.in_restic("restic restore latest --target ."))
        return seconds + timed(lambda: self.sql(load))
