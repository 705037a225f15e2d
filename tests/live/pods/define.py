"""Creates the series of fill.py with the vendor's batch call, and prints the seconds that it took.

Usage: define.py HOST DEVICES SERIES_PER_DEVICE
"""

import sys
import time

from iotdb.Session import Session
from iotdb.utils.IoTDBConstants import Compressor, TSDataType, TSEncoding


def main(host: str, devices: int, series: int) -> None:
    session = Session(host, "6667", enable_redirection=False)
    session.open()
    names = [f"s{at}" for at in range(1, series + 1)]
    types, encodings, compressors = [TSDataType.DOUBLE] * series, [TSEncoding.GORILLA] * series, [Compressor.LZ4] * series

    started = time.monotonic()
    for device in range(devices):
        session.create_aligned_time_series(f"root.bulk.d{device}", names, types, encodings, compressors)
    print(time.monotonic() - started)
    session.close()


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
