"""Today's Compose file with the previous release's image: after `git pull` without a build, and to go back."""

from commands import shell, wait_for
from project import Project
from walk import RUN_POD


def switch_to(project: Project, version: str) -> None:
    print(f"the image {version}")
    project.use_image(version)
    project.start()
    project.check(5)
    shell("docker compose run --rm -T cluster status")
    shell(RUN_POD)
    for name, container in project.containers().items():
        assert (container["Config"]["Image"], container["RestartCount"]) == (f"trireme:{version}", 0), name


def hold_level(project: Project, level: int) -> None:
    """The first step of a downgrade."""
    shell(f"echo TRIREME_LEVEL={level} >> .env; docker compose up -d")
    project.check(5)
    wait_for(f"level {level}", lambda: cluster_level(project) == level)


def cluster_level(project: Project) -> int:
    return int(project.client.request("/trireme/standing")["clusterLevel"])


def test(project: Project) -> None:
    shell("echo COMPOSE_PROFILES=five >> .env")
    project.check_out("previous")
    project.start()
    project.check(5)
    level = project.client.request("/trireme/standing")["level"]

    project.check_out("dev")
    switch_to(project, "previous")
    switch_to(project, "dev")
    wait_for("the level to rise", lambda: cluster_level(project) > level)
    hold_level(project, level)
    switch_to(project, "previous")
