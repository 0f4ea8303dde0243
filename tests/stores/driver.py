"""Every page under docs/sessions/: its code keeps users logged in, whichever node dies.

For each session store, a small application is made of the page's code. Ten users click all the
time; fifty others log in and come back at the end. Meanwhile the leader dies by kill -9, then a
follower, then all nodes are restarted one after the other, and at last the application itself is
killed. What happens when the agent dies is shown, and not judged.
"""

import os
import pathlib
import re
import signal
import sys
import time

sys.dont_write_bytecode = True
HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "shared"))

import cluster  # noqa: E402
import day  # noqa: E402
import scenario  # noqa: E402
import stores  # noqa: E402
import users  # noqa: E402

VISITORS = 10
GUESTS = 50
GAP_MAX_S = 0.5
START_TIMEOUT_S = 60
# The downtime of the node on which the application depends.
LOCAL_DOWN_S = 4.0
# Clicks of each visitor after an event.
CLICKS_AFTER = 10
QUICK = bool(os.environ.get("QUICK"))
UNJUDGED = ("application killed", "agent killed")
FRONTS = ("agent", "haproxy", "node")


class Scenario(scenario.Scenario):
    """One store behind one of `FRONTS`, from start to verdict."""

    def __init__(self, kind, front, store, directory, arguments):
        super().__init__(kind, directory)
        self.front_name = front
        self.front, self.front_port = self.make_front(front, directory)
        self.application, web_port = stores.application(
            store, self.front_port, arguments.installed, directory, arguments.root)
        self.web_port = web_port
        self.cookie, self.short_s = store.cookie, store.short_s
        self.promises, self.broken = store.promises, {}
        self.has_day = store.has_day and kind == "raftcached" and front == "agent"
        self.day_only, self.day = arguments.day, {}
        self.workers = [users.Visitor(self.user(), self.stop_workers) for _ in range(VISITORS)]
        self.guests = [self.user() for _ in range(GUESTS)]
        self.returned = []

    def make_front(self, front, directory):
        """The process between application and nodes, if any, and the application's port to use."""
        if self.kind != "raftcached" or front == "node":
            return None, self.backend.client_ports[0]
        if front == "agent":
            return self.backend.agent(directory)
        port = cluster.free_ports(1)[0]
        path = pathlib.Path(directory) / "haproxy.cfg"
        path.write_text(haproxy_settings(port, self.backend.client_ports), encoding="utf-8")
        return cluster.Process("haproxy", ["haproxy", "-f", path], directory), port

    def user(self):
        return users.User(self.web_port, self.cookie)

    def run(self):
        try:
            self.backend.start()
            if self.front:
                self.front.start()
                cluster.wait_until("the application's memcached", self.front_serves, START_TIMEOUT_S)
            self.start_application()
            if self.has_day:
                self.day = day.play(self.user, self.backend.processes, self.short_s)
                self.backend.wait_healthy()
            if self.day_only:
                return
            if self.has_day:
                # Some clients store nothing for 2 s after an error.
                self.application.kill()
                self.start_application()
            self.begin("before")
            for guest in self.guests:
                if fault := guest.click():
                    raise RuntimeError(f"a login failed: {fault}")
            self.broken = {claim: play(self.user()) for claim, play in self.promises.items()}
            for visitor in self.workers:
                visitor.start()
            self.go_on()
            self.kill_nodes()
            self.begin("application killed")
            self.application.kill()
            self.start_application()
            self.returned = [guest.click() for guest in self.guests]
            self.go_on()
            if self.front:
                self.begin(f"{self.front_name} killed")
                self.front.kill()
                self.front.start()
                self.go_on()
        finally:
            self.end_workers()
            self.application.kill()
            if self.front:
                self.front.kill()
            self.backend.stop()

    def kill_nodes(self):
        if self.kind != "raftcached" or self.front_name != "agent":
            # Without an agent, there is one node whose death counts.
            self.begin("local node killed")
            self.backend.kill(0)
            self.stop_workers.wait(LOCAL_DOWN_S)
            self.backend.restart(0)
            self.backend.wait_healthy()
            self.go_on()
            return
        for name, choose in (("leader killed", lambda leader: leader),
                             ("follower killed", lambda leader: (leader + 1) % 3)):
            self.begin(name)
            victim = choose(self.backend.leader())
            self.backend.kill(victim)
            self.go_on()
            self.backend.restart(victim)
            self.backend.wait_healthy()
        if QUICK:
            return
        self.begin("rolling restart")
        for node in range(len(cluster.NODES)):
            self.backend.processes[node].terminate()
            self.backend.restart(node)
            self.backend.wait_healthy()
        self.go_on()

    def start_application(self):
        self.application.start()

        def serves():
            self.application.check()
            return not self.user().click()

        cluster.wait_until("the application serves", serves, START_TIMEOUT_S)

    def front_serves(self):
        self.front.check()
        return cluster.listens(self.front_port)

    def explain(self):
        for visitor in self.workers:
            last = [click.fault for click in visitor.history[-3:]]
            print(f"     a visitor: {visitor.successes} of {len(visitor.history)} pages, {last}")

    def go_on(self):
        self.wait_progress(CLICKS_AFTER, 0.0)


def haproxy_settings(port, client_ports):
    """The HAProxy configuration of docs/sessions.md, with these ports."""
    text = (stores.PAGES.parent / "sessions.md").read_text(encoding="utf-8")
    settings = re.search(r"^```haproxy\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)[1]
    settings = settings.replace("127.0.0.1:11210", f"{cluster.HOST}:{port}")
    for number, node in enumerate(client_ports, start=1):
        settings = re.sub(rf"(server n{number}) \S+", rf"\1 {cluster.HOST}:{node}", settings)
    return settings


def judge(report, name, played, judged):
    """Prints what each event did to the visitors; counts it as a claim if it is `judged`."""
    for claim, (expected, seen) in played.day.items():
        report.check(f"{name}: {claim}", seen == expected, seen)
    if played.day_only:
        return
    faults, gap_s = [], 0.0
    for phase, _ in played.phases:
        # A click belongs to the phase in which it ended, because a kill hits pages in flight.
        clicks = [click for visitor in played.workers for click in visitor.history
                  if played.phase_at(click.ended) == phase]
        wrong = [click.fault for click in clicks if click.fault]
        longest = max((click.seconds for click in clicks), default=0.0)
        print(f"     {name}, {phase}: {len(clicks)} clicks, longest gap {longest * 1000:.0f} ms, "
              f"{len(wrong)} wrong {sorted(set(wrong))}", flush=True)
        if phase not in UNJUDGED:
            faults += wrong
            gap_s = max(gap_s, longest)
    back = sum(not fault for fault in played.returned)
    if not judged:
        print(f"     {name}: {back} of {GUESTS} guests are still logged in")
        return
    report.check(f"{name}: no user sees an error or is logged out", not faults,
                 f"{len(faults)} pages {sorted(set(faults))}")
    report.check(f"{name}: no gap is longer than {GAP_MAX_S * 1000:.0f} ms", gap_s <= GAP_MAX_S,
                 f"{gap_s * 1000:.0f} ms")
    for claim, fault in played.broken.items():
        report.check(f"{name}: {claim}", fault is None, fault)
    report.check(f"{name}: who logged in before is still logged in", back == GUESTS,
                 f"{back} of {GUESTS}")


def main():
    names = [store.name for store in stores.STORES]
    parser = scenario.parser(__doc__, names)
    parser.add_argument("--installed", required=True, help="where run.sh installed the applications")
    parser.add_argument("--root", help="a system whose PHP and Ruby are used, see run.sh")
    parser.add_argument("--front", choices=FRONTS, default="agent",
                        help="what the application talks to; only the agent is judged")
    parser.add_argument("--day", action="store_true", help="only a user's day, without deaths")
    arguments = parser.parse_args()
    report = cluster.Report()
    for store in stores.STORES:
        if arguments.variant and store.name not in arguments.variant:
            continue
        began = time.monotonic()
        scenario.play(
            report, "stores", store.name,
            lambda directory, store=store: Scenario(
                arguments.kind, arguments.front, store, directory, arguments),
            lambda played, store=store: judge(
                report, store.name, played, arguments.front == "agent"))
        print(f"     {store.name}: {time.monotonic() - began:.0f} s", flush=True)
    return report.finish()


signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
sys.exit(main())
