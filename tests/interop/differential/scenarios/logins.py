"""SaslHandshake and SaslAuthenticate."""

from ..build import metadata
from ..session import scenario
from ..wire import CLOSED, request

HANDSHAKE = request("SaslHandshake", Mechanism="PLAIN")


def plain(s, user="alice", acting_as="", password=None):
    return f"{acting_as}\0{user}\0{password or s.cluster.passwords[user]}".encode()


def attempt(s, case, *requests):
    """Sends requests on a new connection, and then tries whether it is logged in."""
    s.user = None
    connection = s.connect()
    for number, asked in enumerate(requests, 1):
        if isinstance(asked, bytes):
            connection.write(asked)
            s.note(f"{case}, {number}", connection.read())
        else:
            s.record(f"{case}, {number}", asked, s.send(asked, connection)())
    answer = s.send(metadata(), connection)()
    s.note(f"{case}, logged in", answer != CLOSED and bool(answer["Brokers"]))


@scenario("SaslAuthenticate", setup="secure")
def authenticate(s):
    def login(message):
        return request("SaslAuthenticate", AuthBytes=message)

    attempt(s, "usual", HANDSHAKE, login(plain(s)))
    attempt(s, "as itself", HANDSHAKE, login(plain(s, acting_as="alice")))
    attempt(s, "as another", HANDSHAKE, login(plain(s, acting_as="bob")))
    attempt(s, "wrong password", HANDSHAKE, login(plain(s, password="wrong")))
    attempt(s, "password of another", HANDSHAKE, login(plain(s, password=s.cluster.passwords["bob"])))
    attempt(s, "unknown user", HANDSHAKE, login(plain(s, "nobody", password="wrong")))
    attempt(s, "no bytes", HANDSHAKE, login(b""))
    attempt(s, "garbage", HANDSHAKE, login(b"\xff\xfe"))
    attempt(s, "no handshake", login(plain(s)))
    attempt(s, "twice", HANDSHAKE, login(plain(s)), login(plain(s)))
    attempt(s, "nothing")
    attempt(s, "only a handshake", HANDSHAKE)
    attempt(s, "two handshakes", HANDSHAKE, HANDSHAKE)


@scenario("SaslHandshake", setup="secure")
def mechanisms(s):
    for mechanism in "SCRAM-SHA-256", "GSSAPI", "plain", "":
        attempt(s, f"'{mechanism}'", HANDSHAKE.but(Mechanism=mechanism))


@scenario("SaslHandshake", until=0, setup="secure")
def without_headers(s):
    attempt(s, "usual", HANDSHAKE, plain(s))
    attempt(s, "wrong password", HANDSHAKE, plain(s, password="wrong"))


@scenario("SaslHandshake", "SaslAuthenticate")
def without_authentication(s):
    attempt(s, "handshake", HANDSHAKE)
    attempt(s, "login", request("SaslAuthenticate", AuthBytes=b"\0alice\0secret"))
