"""The DHT of the scenarios, and other users of it. Runs only inside their namespaces."""

import socket
import sys
import time

import libtorrent

NODES = [(f"198.18.{subnet}.1", 6881) for subnet in range(240, 250)]


def serve():
    """Runs libtorrent nodes with their default limits, and prints what they store and whom they ban."""
    category = libtorrent.alert_category
    settings = {f"enable_{feature}": False for feature in ("lsd", "natpmp", "upnp")}
    settings.update(dht_bootstrap_nodes="", alert_mask=category.dht | category.dht_log, alert_queue_size=100_000)
    sessions = [libtorrent.session({**settings, "listen_interfaces": "%s:%d" % node}) for node in NODES]
    while not all(session.is_dht_running() for session in sessions):
        time.sleep(0.1)
    for session in sessions:
        for node in NODES:
            session.add_dht_node(node)
    time.sleep(3)
    print("serving")
    while True:
        for alert in (alert for session in sessions for alert in session.pop_alerts()):
            if alert.what() == "dht_announce":
                print("announced", alert.ip, alert.info_hash)
            elif alert.what() == "dht_log" and "BANNING" in alert.message():
                print(alert.message())
        time.sleep(0.5)


def ask(client, node, method, **arguments):
    """Returns a node's response, or nothing if it has dropped the request."""
    arguments = {key.encode(): value for key, value in dict(arguments, id=bytes(20)).items()}
    request = {b"y": b"q", b"q": method.encode(), b"t": b"00", b"ro": 1, b"a": arguments}
    client.settimeout(0.2)
    client.sendto(libtorrent.bencode(request), node)
    try:
        return libtorrent.bdecode(client.recv(2048)).get(b"r", {})
    except socket.timeout:
        return {}


def announce(info_hash, *ips):
    """Announces each of these local addresses on all nodes."""
    info_hash = bytes.fromhex(info_hash)
    for ip in ips:
        with socket.socket(type=socket.SOCK_DGRAM) as client:
            client.bind((ip, 0))
            for node in NODES:
                if token := ask(client, node, "get_peers", info_hash=info_hash).get(b"token"):
                    ask(client, node, "announce_peer", info_hash=info_hash, port=4400, token=token)
        time.sleep(0.15)


def exceed_limit():
    """Gets this host's address banned by the bootstrap node."""
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        for _ in range(55):
            ask(client, NODES[0], "ping")


{"serve": serve, "announce": announce, "exceed-limit": exceed_limit}[sys.argv[1]](*sys.argv[2:])
