"""Keeps one connection of AWS's Python wrapper. For each line of input it prints the result, or the error's class.

Its arguments are a connection string, the pattern of the instances' hosts, and a file like /etc/hosts.
"""

import socket
import sys
from pathlib import Path

import psycopg
from aws_advanced_python_wrapper import AwsWrapperConnection

conninfo, pattern, hosts = sys.argv[1:]
addresses = {name: address for address, name in map(str.split, Path(hosts).read_text().splitlines())}
resolve = socket.getaddrinfo
socket.getaddrinfo = lambda host, *more, **named: resolve(addresses[host], *more, **named)
connection = AwsWrapperConnection.connect(
    psycopg.Connection.connect,
    conninfo,
    wrapper_dialect="aurora-pg",
    cluster_instance_host_pattern=pattern,
    autocommit=True,
)
for line in sys.stdin:
    try:
        with connection.cursor() as cursor:
            cursor.execute(line)
            print(cursor.fetchone()[0], flush=True)  # noqa: T201
    except Exception as error:  # noqa: BLE001 (the test judges it)
        print(type(error).__name__, flush=True)  # noqa: T201
