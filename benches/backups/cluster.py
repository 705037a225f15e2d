"""One stack of three members in its own namespace, with a restic pod beside each member."""

import json
import os
import subprocess
import time
from argparse import Namespace
from dataclasses import dataclass, field
from pathlib import Path

RESTIC_IMAGE = "docker.io/restic/restic:0.18.1"
MEMBERS = range(3)


@dataclass
class Cost:
    seconds: float
    peak_mib: float
    # When each step was done, in seconds from the start, by the step's line of output.
    steps: dict[str, float]

    def seconds_until(self, step: str) -> float:
        return next(seconds for line, seconds in self.steps.items() if step in line)


@dataclass
class Cluster:
    options: Namespace
    name: str
    directory: Path
    first_apply: Cost = field(init=False)

    @property
    def repository(self) -> str:
        return f"{self.options.repository}/{self.name}/tsinfra"

    def command(self, *arguments: str) -> list[str]:
        return ["kubectl", "--context", self.options.context, "--namespace", self.name, *arguments]

    def kubectl(self, *arguments: str, text: str = "") -> str:
        return subprocess.check_output(self.command(*arguments), input=text, text=True)

    def in_member(self, script: str) -> str:
        return self.kubectl("exec", "db-data-0", "--", "bash", "-ec", script)

    def in_restic(self, script: str, member: int = 0) -> str:
        """Runs a script in the member's data directory."""
        return self.kubectl("exec", f"restic-{member}", "--", "sh", "-ec", f"cd /volume/data; {script}")

    def tsinfra(self, command: str, *arguments: str) -> Cost:
        line = [self.options.tsinfra, command, f"{self.name}.toml", *arguments, "--auto-approve", "--context", self.options.context]
        steps: dict[str, float] = {}
        with open(self.directory / "tsinfra.log", "a", buffering=1) as log:
            started = time.monotonic()
            process = subprocess.Popen(line, cwd=self.directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
            for output in process.stdout or []:
                log.write(output)
                if ": done after " in output:
                    steps[output] = time.monotonic() - started
            _, status, usage = os.wait4(process.pid, 0)
        if status != 0:
            raise SystemExit(f"`tsinfra {command}` failed in namespace {self.name}. See {log.name}")
        return Cost(time.monotonic() - started, usage.ru_maxrss / 1024, steps)

    def create(self, more: str) -> None:
        """`more` continues the cluster's table."""
        options = self.options
        repository, tag = options.image.rsplit(":", 1)
        path = f"/var/tmp/{self.name}"
        volumes = ", ".join(f'{{ node = "{node}", path = "{path}/data", capacity = "10Gi" }}' for node in options.nodes)
        (self.directory / f"{self.name}.toml").write_text(f"""
            stack = {{ name = "{self.name}", paths = ["{path}"] }}
            storage.disk = {{ kind = "local", prepare = "create", volumes = [{volumes}] }}
            [cluster.db]
            engine = "{options.engine}"
            version = "{options.version or tag}"
            image = {{ repository = "{repository}", tag = "{tag}" }}
            pool.data.role = "mixed"
            pool.data.nodes = {len(MEMBERS)}
            pool.data.storage = {{ tier = "disk", size = "10Gi" }}
            pool.data.resources = {{ requests = {{ cpu = "250m", memory = "1Gi" }}, limits = {{ cpu = "2", memory = "5Gi" }} }}
            {more}
        """)
        self.kubectl("create", "namespace", self.name)
        keys = ["RESTIC_PASSWORD=benchmark", *options.login]
        self.kubectl("create", "secret", "generic", "login", *(f"--from-literal={key}" for key in keys))
        self.first_apply = self.tsinfra("apply")
        self.start_restic()

    def start_restic(self) -> None:
        for member in MEMBERS:
            container = {
                "name": "restic",
                "image": RESTIC_IMAGE,
                "command": ["sleep", "86400"],
                "env": [
                    {"name": "RESTIC_REPOSITORY", "value": f"{self.options.repository}/{self.name}/plain"},
                    {"name": "RESTIC_CACHE_DIR", "value": "/tmp/cache"},
                ],
                "envFrom": [{"secretRef": {"name": "login"}}],
                "volumeMounts": [{"name": "volume", "mountPath": "/volume"}],
            }
            volume = {"name": "volume", "persistentVolumeClaim": {"claimName": f"data-db-data-{member}"}}
            spec = {"containers": [container], "volumes": [volume], "terminationGracePeriodSeconds": 1}
            pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": f"restic-{member}"}, "spec": spec}
            self.kubectl("create", "--filename=-", text=json.dumps(pod))
        self.kubectl("wait", "--for=condition=Ready", "--timeout=5m", *(f"pod/restic-{member}" for member in MEMBERS))

    def delete(self) -> None:
        self.tsinfra("destroy")
        for member in MEMBERS:
            self.in_restic("rm -rf ./*", member)
        self.kubectl("delete", "namespace", self.name)
        self.kubectl("delete", "pv,storageclass", f"--selector=tsinfra.dev/stack={self.name}")
