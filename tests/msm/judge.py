"""Counts the results of TestNG. A test that fails for a known reason is named with it."""

import sys
import xml.etree.ElementTree


def main(results, known):
    with open(known, encoding="utf-8") as lines:
        reasons = dict(line.strip().split(": ", 1) for line in lines if line.strip())
    passed = failed = 0
    for method in xml.etree.ElementTree.parse(results).iter("test-method"):
        if method.get("is-config"):
            continue
        name, status = method.get("name"), method.get("status")
        passed += status == "PASS"
        if status == "PASS":
            continue
        message = next(iter(method.itertext()), "").strip()
        message = (method.findtext("exception/message") or message).strip().partition("\n")[0]
        if name in reasons:
            print(f"EXPECTED FAILURE: {name}: {reasons[name]}")
        else:
            failed += 1
            print(f"FAIL {name} ({status}): {message}")
    print(f"{passed} passed, {failed} failed")
    return 1 if failed or not passed else 0


sys.exit(main(*sys.argv[1:]))
