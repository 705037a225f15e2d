"""Writes random doubles to the aligned devices `root.bulk.dN` with the vendor's client.

Usage: fill.py HOST DEVICES SERIES_PER_DEVICE FIRST_TIME END_TIME
"""

import sys

import numpy
from iotdb.Session import Session
from iotdb.utils.IoTDBConstants import TSDataType
from iotdb.utils.NumpyTablet import NumpyTablet

# A tablet must fit into the small write-ahead log buffer of the test stack.
ROWS_PER_TABLET: int = 5_000


def main(host: str, devices: int, series: int, start: int, end: int) -> None:
    # A redirection would lead to a pod's DNS name, which does not resolve outside Kubernetes.
    session = Session(host, "6667", enable_redirection=False)
    session.open()
    random = numpy.random.default_rng(start)
    names = [f"s{at}" for at in range(1, series + 1)]
    types = [TSDataType.DOUBLE] * series
    for first in range(start, end, ROWS_PER_TABLET):
        times = numpy.arange(first, min(end, first + ROWS_PER_TABLET), dtype=">i8")
        for device in range(devices):
            columns = [random.uniform(-1, 1, len(times)).astype(">f8") for _ in names]
            tablet = NumpyTablet(f"root.bulk.d{device}", names, types, columns, times)
            session.insert_aligned_tablet(tablet)
    session.close()


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
