"""Compares tsinfra's backups and restores with the plain tools, in real pods and under a writing client."""

import os
import subprocess
import tempfile
import time
from argparse import ArgumentParser, Namespace
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path
from statistics import median

from cluster import Cluster
from engines import Engine, Kaiwudb, Tdengine

ENGINES: dict[str, Callable[[Cluster, float], Engine]] = {"tdengine": Tdengine, "kaiwudb": Kaiwudb}
ROWS_PER_LOAD = 1_000_000
# The databases merge their files after a bulk load.
SETTLE_SECONDS = 30


def read_options() -> Namespace:
    parser = ArgumentParser(description=__doc__)
    parser.add_argument("engine", choices=ENGINES)
    parser.add_argument("image", help="the database's image, as NAME:TAG")
    parser.add_argument("--version", help="the image's release, if it differs from the tag")
    parser.add_argument("--context", required=True, help="the kubeconfig context of a test cluster")
    parser.add_argument("--nodes", required=True, nargs=3, help="nodes with 10 GiB free in /var/tmp")
    parser.add_argument("--repository", required=True, help="the location below which the run creates its restic repositories")
    parser.add_argument("--login", nargs="*", default=[], metavar="KEY=VALUE", help="the keys of the object store")
    parser.add_argument("--tsinfra", type=os.path.abspath, default="target/release/tsinfra")
    parser.add_argument("--scale", type=float, default=1.0, help="a factor for the rows and the devices")
    parser.add_argument("--rounds", type=int, default=3, help="the number of later backups at each size")
    return parser.parse_args()


def report(title: str, value: float, baseline: float, goal: float, unit: str = "s") -> None:
    verdict = "met" if value <= goal else "MISSED"
    print(f"{title}: {value:.1f} {unit}, baseline {baseline:.1f}, ratio {value / baseline:.2f}; goal {goal:.1f} {verdict}")


def load(engine: Engine, start: int, stop: int) -> None:
    for first in range(start, stop, ROWS_PER_LOAD):
        engine.load(range(first, min(first + ROWS_PER_LOAD, stop)))


@contextmanager
def writing(engine: Engine) -> Iterator[None]:
    cluster = engine.cluster
    query = "SELECT CAST(ts AS BIGINT) FROM m.live"
    earlier = set(engine.numbers(query))
    cluster.in_member("touch /tmp/write")
    with subprocess.Popen(cluster.command("exec", "db-data-0", "--", "bash", "-c", engine.writer), stdout=subprocess.DEVNULL) as writer:
        try:
            yield
            if writer.poll() is not None:
                raise SystemExit("The writing client has failed.")
        finally:
            cluster.in_member("rm /tmp/write")
    times = sorted(set(engine.numbers(query)) - earlier)
    print(f"Longest time between {len(times)} writes: {max(later - first for first, later in pairwise(times))} ms")


def create(options: Namespace, directory: Path) -> Engine:
    cluster = Cluster(options, f"bench-{os.urandom(4).hex()}", directory)
    engine = ENGINES[options.engine](cluster, options.scale)
    cluster.create(f'[backup.all]\ncluster = "db"\nrepository = "{cluster.repository}"\nsecret = "login"\n{engine.backup_keys}')
    engine.define()
    return engine


def later_backup(engine: Engine, batch_rows: int, batch: int) -> float:
    first = engine.rows + batch * batch_rows
    with writing(engine):
        load(engine, first, first + batch_rows)
        return engine.cluster.tsinfra("backup", "all").seconds


def main() -> None:
    options = read_options()
    directory = Path(tempfile.mkdtemp(prefix="tsinfra-benchmark-"))
    print(f"The stacks and tsinfra's output are in {directory}")
    engine = create(options, directory)
    source = engine.cluster
    is_tdengine = isinstance(engine, Tdengine)
    load(engine, 0, engine.rows)
    time.sleep(SETTLE_SECONDS)
    with writing(engine):
        plain = engine.plain_backup()
        first = source.tsinfra("backup", "all")
    report("First backup", first.seconds, plain, 1.5 * plain + (20 if is_tdengine else 0))

    # The small database is the newest tenth of the large one.
    small = create(options, directory)
    load(small, small.rows * 9 // 10, small.rows)
    time.sleep(SETTLE_SECONDS)
    with writing(small):
        small_first = small.cluster.tsinfra("backup", "all")
    report("Peak memory", first.peak_mib, small_first.peak_mib, 1.5 * small_first.peak_mib, "MiB")

    # The clusters alternate, so that a change in the host's speed affects both.
    small_times: list[float] = []
    large_times: list[float] = []
    for batch in range(options.rounds):
        small_times.append(later_backup(small, small.rows // 1000, batch))
        large_times.append(later_backup(engine, engine.rows // 100, batch))
        print(f"Round {batch + 1}: {large_times[-1]:.1f} s, and {small_times[-1]:.1f} s with a tenth of the rows")
    baseline = median(small_times)
    report("Backup after 1% new rows", median(large_times), baseline, baseline * (1.5 if is_tdengine else 2))
    small.cluster.delete()

    plain = engine.plain_restore()
    source.delete()
    engine.cluster = Cluster(options, f"{source.name}-copy", directory)
    engine.cluster.create(f'restore = {{ repository = "{source.repository}", secret = "login" }}')
    start = min(source.first_apply.seconds, small.cluster.first_apply.seconds)
    restore = engine.cluster.first_apply
    print(f"A new cluster starts in {start:.1f} s. The whole restore takes {restore.seconds - start:.1f} s more.")
    if is_tdengine:
        # This step ends when every replica serves. The comparison of the rows follows it.
        serving = restore.seconds_until("restore all databases")
        report("Restore until all replicas serve, beyond that start", serving - start, plain, 1.5 * plain)
    else:
        report("Restore, beyond that start", restore.seconds - start, plain, 1.5 * plain)
    rows = engine.rows + options.rounds * (engine.rows // 100)
    found = engine.numbers("SELECT count(*) FROM m.s") + engine.numbers("SELECT sum(n) FROM m.s")
    if found != [rows, sum(range(rows))]:
        raise SystemExit(f"The copy does not have the {rows} rows: their count and sum are {found}.")
    engine.cluster.delete()


if __name__ == "__main__":
    main()
