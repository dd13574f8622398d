"""The commands of the two Compose pages, as printed. Those that every walk runs are left to it."""

import json
from pathlib import Path

import walk
from commands import TREE, blocks, procedures, shell, wait_for
from project import MASTERS, Project


def upgrade(project: Project, masters: str, others: str) -> None:
    # An old engine would wait a whole interval for each master.
    override = Path("docker-compose.override.yml")
    override.write_text(json.dumps({"services": {name: {"healthcheck": {"interval": "2s"}} for name in MASTERS}}))
    # A blanked token must stop no master.
    shell("docker tag trireme:dev trireme:next; echo TRIREME_IMAGE=trireme:next >> .env; echo TRIREME_TOKEN= >> .env")
    with project.client.writing:
        project.client.failures.clear()
    shell(masters)
    assert not project.client.failures, project.client.failures
    assert {name for name, it in project.containers().items() if it["Config"]["Image"] == "trireme:next"} == set(MASTERS[:3])
    shell(others)
    override.unlink()


def add_again(project: Project, script: str) -> None:
    shell("docker compose run --rm cluster remove m3 --yes; docker rm --force test-m3-1; "
          "docker volume rm test_m3-data; docker compose up -d m3")
    wait_for("the refusal without a token", lambda: "m3 was removed" in shell("docker logs test-m3-1 2>&1"))
    shell(script)


def recover(project: Project, survivor: str, others: str) -> None:
    # A recovery keeps only what has reached the survivor, which a linearizable read there ensures.
    with project.client.writing:
        shell("kubectl --kubeconfig compose.kubeconfig --server https://127.0.0.1:8841 get configmaps")
        shell("docker rm --force test-m2-1 test-m3-1; docker volume rm test_m2-data test_m3-data; docker compose up -d")
    shell(survivor)
    project.check(1)
    shell(others)
    shell(*procedures()["Add a removed master again"])


def restore(project: Project, save: str, load: str) -> None:
    with project.client.writing:
        shell(save)
        shell("kubectl --kubeconfig compose.kubeconfig delete --raw /api/v1/namespaces/default/configmaps")
        shell(load)


def delete_partly(project: Project, script: str) -> None:
    # The first master that m4 asks accepts its connection, and never answers.
    shell("docker compose pause m1; docker compose --profile five up -d --no-deps m4")
    wait_for("m4 to join", lambda: "joined the cluster" in shell("docker logs test-m4-1 2>&1"))
    shell("docker compose unpause m1; docker compose --profile five up -d")
    project.check(5)
    # A token that is left over must not keep the next cluster from being founded.
    shell("docker compose run --rm -T cluster add | grep -o 'TRIREME_TOKEN=[^ ]*' >> .env")
    project.close_client()
    shell("docker compose down -v; ! docker compose up -d")
    advice = shell("docker compose logs certs 2>&1")
    assert 'see "A partly deleted project" in docs/operate/compose.md' in advice, advice
    shell(script)


def test(project: Project) -> None:
    start, watch = blocks((TREE / "docs/start/compose.md").read_text())
    shell(start)
    project.check(3)
    assert "2 of 3 members answer" in shell(watch)
    project.check(3)
    for heading, scripts in procedures().items():
        if heading in walk.PROCEDURES:
            continue
        print(heading)
        match heading:
            case "Upgrade":
                upgrade(project, *scripts)
            case "Add a removed master again":
                add_again(project, *scripts)
            case "Recover a quorum":
                recover(project, *scripts)
            case "Restore a backup":
                restore(project, *scripts)
            case "A partly deleted project":
                delete_partly(project, *scripts)
            case _:
                shell(*scripts)
        project.check(3)
    shell("kubectl --kubeconfig compose.kubeconfig apply -f docs/examples/web.yaml")
    shell("kubectl --kubeconfig compose.kubeconfig rollout status deployment/web --timeout=2m")
