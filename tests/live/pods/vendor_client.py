"""Writes a row with the vendor's client over TLS, reads it back, and prints its value.

Usage: vendor_client.py HOST PORT CA_FILE VALUE, with the password in IOTDB_PASSWORD.
"""

import os
import sys

from iotdb.Session import Session
from iotdb.utils.IoTDBConstants import TSDataType


def main(host: str, port: str, ca_file: str, value: str) -> None:
    # A redirection would lead to a pod's DNS name, which does not resolve outside Kubernetes.
    session = Session(
        host,
        port,
        "root",
        os.environ["IOTDB_PASSWORD"],
        enable_redirection=False,
        use_ssl=True,
        ca_certs=ca_file,
    )
    session.open()
    session.insert_record("root.plant0.d0", 1, ["vendor"], [TSDataType.INT64], [int(value)])
    rows = session.execute_query_statement("SELECT vendor FROM root.plant0.d0")
    print(rows.todf().iloc[0, 1])
    session.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
