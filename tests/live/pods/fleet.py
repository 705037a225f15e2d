"""Writes one value for each device `root.fleet.dN` with the vendor's client.

Usage: fleet.py HOST DEVICES TIME
"""

import sys

from iotdb.Session import Session
from iotdb.utils.IoTDBConstants import TSDataType

# The number of devices in a request influences how many groups IoTDB's `AUTO` policy creates.
DEVICES_PER_REQUEST: int = 100


def main(host: str, devices: int, time: int) -> None:
    # A redirection would lead to a pod's DNS name, which does not resolve outside Kubernetes.
    session = Session(host, "6667", enable_redirection=False)
    session.open()
    for first in range(0, devices, DEVICES_PER_REQUEST):
        paths = [f"root.fleet.d{at}" for at in range(first, min(devices, first + DEVICES_PER_REQUEST))]
        count = len(paths)
        session.insert_records(paths, [time] * count, [["v"]] * count, [[TSDataType.INT32]] * count, [[1]] * count)
    session.close()


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
