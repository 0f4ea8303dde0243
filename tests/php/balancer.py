"""The manual's nginx in front of two web servers."""

from cluster import HOST, Process, free_ports
from servers import Server, Site, blocks, launch
from shopper import Shopper, same, shown

FRAME = """daemon off; master_process off; pid nginx.pid; events {{}}
http {{
    access_log off;
    client_body_temp_path tmp; fastcgi_temp_path tmp; proxy_temp_path tmp;
    scgi_temp_path tmp; uwsgi_temp_path tmp;
    {}
}}
"""


def start_balancer(site: Site, *servers: Server) -> int:
    home, [port] = site.home("balancer"), free_ports(1)
    text = blocks("php")["balancer"].replace("listen 80", f"listen {HOST}:{port}")
    for number, server in enumerate(servers, 1):
        text = text.replace(f"web{number}.example.com:80", f"{HOST}:{server.port}")
    (home / "nginx.conf").write_text(FRAME.format(text))
    argv = ["/usr/sbin/nginx", "-e", "stderr", "-p", home, "-c", "nginx.conf"]
    nginx = Process("balancer", argv, home)
    site.running.callback(nginx.kill)
    launch(nginx, port)
    return port


def test_the_balancer_hides_a_dead_server_and_repeats_no_order(site: Site) -> None:
    servers = [site.server("php", agent=agent, options="retry=0") for agent in range(2)]
    port, user = start_balancer(site, *servers), Shopper(servers[0])
    # The order is saved, and then its page fails with a status that a GET would be repeated for.
    same(user.request(port, "/?do=add:order,status:503", "a=1")[0], 503)
    same(user.do()["cart"], ["order"])

    for server in servers:
        server.proxy.drop_request("mg ")
    same(user.request(port, "/")[0], 503)
    # An outage that both servers have seen takes neither out of the rotation.
    servers[0].kill()
    for form in (None, None, "a=1", "a=1"):
        same(shown(user.request(port, "/", form))["user"], "ann")
