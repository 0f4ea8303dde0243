"""Tomcat's own examples, unchanged, and Spring Boot with Spring Security."""

import re
import shutil
import socket

import cluster
from browser import TIMEOUT_S
from sites import INSTALLED, JAVA, PASSWORD, Site, Tomcat, User, block, expect

PROTECTED = "/examples/jsp/security/protected"
GAME = "/examples/jsp/num"
WEBSOCKET_CLOSE = 0x88


def start_examples(site: Site) -> None:
    for tomcat in site.tomcats:
        shutil.copytree(site.home / "webapps/examples", tomcat.base / "webapps/examples")
    site.start_store()
    site.run(block("manager"))


def examples_user(site: Site) -> User:
    user = User()
    assert "j_security_check" in user.do(site.a, "index.jsp", PROTECTED)
    assert "<b>ada</b>" in user.request(site.a.port, user.submit_login(site.b, PROTECTED))[1]
    return user


def a_login_and_a_game_live_in_the_cluster(site: Site) -> None:
    user = examples_user(site)
    for guesses, tomcat in enumerate(site.tomcats * 2, 1):
        assert f"made {guesses} guesses" in user.do(tomcat, "numguess.jsp?guess=-1", GAME)
    key = f"sess:localhost:/examples:{user.id}"
    assert b"num.NumberGuessBean" in site.ask(f"get {key}")
    site.run(block("manager"))
    assert "made 5 guesses" in user.do(site.a, "numguess.jsp?guess=-1", GAME)
    assert "<b>ada</b>" in user.do(site.a, "index.jsp", PROTECTED)
    site.ask(f"delete {key}")
    assert "j_security_check" in user.do(site.a, "index.jsp", PROTECTED)


def a_logout_closes_a_websocket_on_the_other_tomcat(site: Site) -> None:
    user = examples_user(site)
    upgrade = (
        "GET /examples/websocket/echoAnnotation HTTP/1.1\r\nHost: localhost\r\n"
        "Connection: upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
        f"Sec-WebSocket-Key: {'A' * 22}==\r\nCookie: JSESSIONID={user.id}\r\n\r\n"
    )
    address = (cluster.HOST, site.a.port)
    with socket.create_connection(address, TIMEOUT_S) as server, server.makefile("rb") as replies:
        server.sendall(upgrade.encode())
        expect(replies.readline().split()[1], b"101")
        while replies.readline().strip():
            pass
        server.sendall(b"\x81\x82\0\0\0\0hi")
        expect(replies.read(4), b"\x81\2hi")
        user.visit(site.b, "index.jsp?logoff=true", PROTECTED)
        expect(replies.read(1)[0], WEBSOCKET_CLOSE)


def start_spring(site: Site) -> None:
    site.start_store()
    for tomcat in site.tomcats:
        tomcat.use_proxy()
        tomcat.process.argv = [
            *JAVA,
            *(f"-Dagent={tomcat.address}", f"-Djava.io.tmpdir={tomcat.base}"),
            *("-jar", f"{INSTALLED}/spring/target/shop-0.jar"),
            *(f"--server.port={tomcat.port}", f"--server.address={cluster.HOST}"),
            *("--spring.security.user.name=ada", f"--spring.security.user.password={PASSWORD}"),
        ]
        tomcat.process.start()
    for tomcat in site.tomcats:
        tomcat.wait_serving("/login")


def submit(user: User, first: Tomcat, second: Tomcat, form: str) -> None:
    """Loads a form on one server, and posts it with its CSRF token to another."""
    token = re.findall(r'name="_csrf"[^>]* value="(.*?)"', user.do(first, form, ""))[0]
    fields = f"username=ada&password={PASSWORD}&_csrf={token}"
    assert user.request(second.port, f"/{form}", fields)[0] in (204, 302)


def spring_keeps_a_login_and_a_bean(site: Site) -> None:
    user = User()
    submit(user, site.a, site.b, "login")
    for count, tomcat in enumerate(site.tomcats * 2, 1):
        expect(user.do(tomcat, "click", ""), f"ada {count}")
    assert b"SPRING_SECURITY_CONTEXT" in site.ask(f"get sess:shop:{user.id}")
    for path in ("", "avatar.png"):
        site.a.verbs()
        expect((user.do(site.a, path, ""), site.a.verbs()), ("ada 4", ["mg"]))

    site.b.agent.kill()
    expect([user.visit(site.b, path, "")[0] for path in ("", "avatar.png")], [503, 500])
    site.b.agent.start()
    expect(user.do(site.a, "", ""), "ada 4")
    cluster.wait_until("the agent", lambda: user.visit(site.b, "", "")[0] == 200, TIMEOUT_S)

    old = user.copy()
    submit(user, site.a, site.b, "logout")
    assert old.visit(site.a, "", "")[0] in (302, 401)


EXAMPLES = [a_login_and_a_game_live_in_the_cluster, a_logout_closes_a_websocket_on_the_other_tomcat]
