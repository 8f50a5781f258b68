"""Stands in for the kubelets of all machines: reports them as ready, and runs the pods scheduled to them.

It follows a pod's life cycle: init containers, sidecars, probes, restarts, preStop and the grace period. A machine with
the annotation ``CUT_OFF`` has lost its network: its pods keep running, but reach nothing, and nothing is reported.
"""

from __future__ import annotations

import base64
import http.client
import itertools
import signal
import socket
import subprocess
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path
from threading import Thread

from tests.kubernetes.api import API_PORT, Api, Object
from tests.kubernetes.containers import Container, Image, Sandbox, expand

CUT_OFF = "test.ringward/cut-off"

_TICK_S = 0.25
_HEARTBEAT_S = 3
_BACKOFF_S = 3
_ROOM = {"cpu": "64", "memory": "256Gi", "pods": "110"}


class Kubelet:
    """folder: gets the logs and volumes of each pod."""

    def __init__(self, api: Api, folder: Path, images: Mapping[str, Image]) -> None:
        self.api, self.folder, self.images = api, folder, images
        self.pods, self.machines = api.watch("/api/v1/pods"), api.watch("/api/v1/nodes")
        self.secrets, self.config_maps = api.watch("/api/v1/secrets"), api.watch("/api/v1/configmaps")

    def run(self) -> None:
        """Start a worker for each scheduled pod, for ever."""
        Thread(target=self._send_heartbeats, daemon=True).start()
        started = set()
        addresses = (f"{self.api.address.rpartition('.')[0]}.{number}" for number in itertools.cycle(range(10, 255)))
        while True:
            for pod in list(self.pods.values()):
                machine, uid = pod["spec"].get("nodeName"), pod["metadata"]["uid"]
                if machine and uid not in started and not self.is_cut_off(machine):
                    started.add(uid)
                    Thread(target=_PodWorker(self, pod, next(addresses)).run, daemon=True).start()
            time.sleep(_TICK_S)

    def is_cut_off(self, machine: str) -> bool:
        return CUT_OFF in self.machines["", machine]["metadata"].get("annotations", {})

    def _send_heartbeats(self) -> None:
        while True:
            ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": _now()}
            status = {"capacity": _ROOM, "allocatable": _ROOM, "conditions": [ready]}
            for _, name in list(self.machines):
                if not self.is_cut_off(name):
                    with suppress(OSError):
                        self.api.call("PATCH", f"/api/v1/nodes/{name}/status", {"status": status})
            time.sleep(_HEARTBEAT_S if self.machines else _TICK_S)


class _Deleted(Exception):
    """The pod is being deleted."""


class _Failed(Exception):
    """The pod has failed for good."""


class _PodWorker:
    def __init__(self, kubelet: Kubelet, pod: Object, address: str) -> None:
        self._kubelet, self._pod, self._spec = kubelet, pod, pod["spec"]
        self._namespace, self._name = pod["metadata"]["namespace"], pod["metadata"]["name"]
        self._path = f"/api/v1/namespaces/{self._namespace}/pods/{self._name}"
        self._folder = kubelet.folder / "pods" / self._namespace / f"{self._name}.{pod['metadata']['uid'][:8]}"
        self._sandbox = Sandbox(pod, self._folder, address=address, host=kubelet.api.address)
        self._started_at = time.monotonic()
        self._running: dict[str, tuple[Object, Container]] = {}
        self._restarts: Counter[str] = Counter()
        self._probed_at: dict[tuple[str, str], float] = {}
        self._misses: dict[str, int] = {}  # of readiness probes; no entry until the first success
        self._volumes: dict[str, Mapping[str, bytes]] = {}
        self._token = b""
        self._reported: object = None

    def run(self) -> None:
        phase = "Failed"
        with suppress(_Deleted, _Failed):
            self._live()
            phase = "Succeeded"
        self._stop()
        self._sandbox.close()
        with suppress(_Deleted):
            while True:
                self._report(phase)
                self._tick()
        with suppress(OSError):
            options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self._pod["metadata"]["uid"]}}
            self._kubelet.api.call("DELETE", self._path, options)

    def _live(self) -> None:
        while not self._mount():
            self._report("Pending")
            self._tick()
        for spec in self._spec.get("initContainers", ()):
            if spec.get("restartPolicy") != "Always":
                self._complete(spec, "Pending")
                continue
            self._start(spec)
            while not self._probe(spec, "startupProbe"):
                self._supervise("Pending")
        if self._spec["restartPolicy"] != "Always":
            for spec in self._spec["containers"]:
                self._complete(spec, "Running")
            return
        for spec in self._spec["containers"]:
            self._start(spec)
        while True:
            self._supervise("Running")

    def _complete(self, spec: Object, phase: str) -> None:
        """Run a container until it succeeds."""
        while True:
            process = self._start(spec).process
            while process.poll() is None:
                self._report(phase)
                self._tick()
            del self._running[spec["name"]]
            if process.returncode == 0:
                return
            if self._spec["restartPolicy"] == "Never":
                raise _Failed
            self._restarts[spec["name"]] += 1
            self._report(phase)
            self._tick(_BACKOFF_S)

    def _supervise(self, phase: str) -> None:
        """Restart containers that have exited, run the probes that are due, and update the volumes."""
        for name, (spec, container) in list(self._running.items()):
            if container.process.poll() is not None:
                self._restarts[name] += 1
                self._misses.pop(name, None)
                self._report(phase)
                self._tick(_BACKOFF_S)
                self._start(spec)
            if "exec" in spec.get("livenessProbe", {}) and self._is_due(spec, "livenessProbe"):
                self._probe(spec, "livenessProbe")  # for its effect: a slow machine must not restart containers
            if name not in self._misses or self._is_due(spec, "readinessProbe"):
                if self._probe(spec, "readinessProbe"):
                    self._misses[name] = 0
                elif name in self._misses:
                    self._misses[name] += 1
        is_ready = all(self._is_ready(spec) for spec, _ in self._running.values())
        self._report(phase, is_ready=is_ready and phase == "Running")
        self._mount()
        self._tick()

    def _stop(self) -> None:
        deadline = time.monotonic() + self._spec["terminationGracePeriodSeconds"]
        for name, (spec, container) in reversed(self._running.items()):
            time.sleep(spec.get("lifecycle", {}).get("preStop", {}).get("sleep", {}).get("seconds", 0))
            container.send(signal.SIGTERM)
            with suppress(subprocess.TimeoutExpired):
                container.process.wait(max(deadline - time.monotonic(), 2))
            container.send(signal.SIGKILL)
            (self._folder / f"{name}.exit").write_text(str(container.process.wait()))
        self._running.clear()

    def _tick(self, seconds: float = _TICK_S) -> None:
        """Sleep, also for as long as the machine is cut off. Raises _Deleted and _Failed."""
        time.sleep(seconds)
        if self._running and self._kubelet.is_cut_off(self._spec["nodeName"]):
            self._sandbox.connect(is_connected=False)
            while self._kubelet.is_cut_off(self._spec["nodeName"]):
                time.sleep(_TICK_S)
            self._sandbox.connect(is_connected=True)
            self._reported = None  # the control plane has marked the pod as not ready
        pod = self._kubelet.pods.get((self._namespace, self._name))
        if not pod or pod["metadata"]["uid"] != self._pod["metadata"]["uid"] or "deletionTimestamp" in pod["metadata"]:
            raise _Deleted
        limit_s = pod["spec"].get("activeDeadlineSeconds", float("inf"))
        if self._running and time.monotonic() > self._started_at + limit_s:
            raise _Failed

    def _report(self, phase: str, *, is_ready: bool = False) -> None:
        state = phase, is_ready, self._restarts.total()
        if state == self._reported:
            return
        holds = {"Initialized": phase != "Pending", "Ready": is_ready}
        conditions = [{"type": name, "status": str(it), "lastTransitionTime": _now()} for name, it in holds.items()]
        status = {"phase": phase, "podIP": self._sandbox.address, "conditions": conditions}
        for field, kind in (("initContainerStatuses", "initContainers"), ("containerStatuses", "containers")):
            status[field] = [
                {
                    "name": it["name"],
                    "image": it["image"],
                    "ready": is_ready,
                    "restartCount": self._restarts[it["name"]],
                }
                for it in self._spec.get(kind, ())
            ]
        with suppress(OSError):
            self._kubelet.api.call("PATCH", f"{self._path}/status", {"status": status})
            self._reported = state

    def _start(self, spec: Object) -> Container:
        """Start a container. Waits for as long as its image or a Secret of its environment is missing."""
        while True:
            try:
                command = spec.get("command", self._kubelet.images[spec["image"]].entrypoint)
                container = self._execute(spec, [*command, *spec.get("args", ())])
            except KeyError as missing:
                (self._folder / "waiting.log").write_text(f"{spec['name']} waits for {missing}\n")
                self._tick()
            else:
                self._running[spec["name"]] = spec, container
                return container

    def _execute(self, spec: Object, command: Sequence[str]) -> Container:
        host, labels = self._kubelet.api.address, self._pod["metadata"].get("labels", {})
        fields = {f"metadata.labels['{name}']": value for name, value in labels.items()}
        fields |= {"metadata.name": self._name, "spec.nodeName": self._spec["nodeName"]}
        fields |= {"status.hostIP": host, "status.podIP": self._sandbox.address}
        environment = {"KUBERNETES_SERVICE_HOST": host, "KUBERNETES_SERVICE_PORT": str(API_PORT)}
        for source in spec.get("envFrom", ()):
            environment |= {name: it.decode() for name, it in self._files({"secret": source["secretRef"]}).items()}
        for variable in spec.get("env", ()):
            match variable:
                case {"valueFrom": {"secretKeyRef": secret}}:
                    value = self._files({"secret": {"name": secret["name"]}})[secret["key"]].decode()
                case {"valueFrom": {"fieldRef": field}}:
                    value = fields.get(field["fieldPath"], "")
                case _:
                    value = expand(variable.get("value", ""), environment)
            environment[variable["name"]] = value
        return self._sandbox.start(spec, self._kubelet.images[spec["image"]], environment, command)

    def _is_ready(self, spec: Object) -> bool:
        limit = spec.get("readinessProbe", {}).get("failureThreshold", 1)
        return bool(self._misses.get(spec["name"], limit) < limit)

    def _is_due(self, spec: Object, kind: str) -> bool:
        last = self._probed_at.setdefault((spec["name"], kind), time.monotonic())
        if time.monotonic() < last + spec.get(kind, {}).get("periodSeconds", 10):
            return False
        self._probed_at[spec["name"], kind] = time.monotonic()
        return True

    def _probe(self, spec: Object, kind: str) -> bool:
        """Whether a probe passes; one that is not defined does. The timeout is generous, for busy machines."""
        if not (probe := spec.get(kind)):
            return True
        if "exec" in probe:
            return self._execute(spec, probe["exec"]["command"]).process.wait() == 0
        port = (probe.get("httpGet") or probe["tcpSocket"])["port"]
        port = {it.get("name"): it["containerPort"] for it in spec.get("ports", ())}.get(port, port)
        with suppress(OSError, http.client.HTTPException):
            if "tcpSocket" in probe:
                socket.create_connection((self._sandbox.address, port), timeout=10).close()
                return True
            with closing(http.client.HTTPConnection(self._sandbox.address, port, timeout=10)) as connection:
                connection.request("GET", probe["httpGet"]["path"])
                return connection.getresponse().status < 400
        return False

    def _mount(self) -> bool:
        """Create or update the volumes. False if a ConfigMap or Secret is missing."""
        for volume in self._spec.get("volumes", ()):
            name, claim = volume["name"], volume.get("persistentVolumeClaim")
            if claim or "emptyDir" in volume:
                if name not in self._volumes:
                    target = self._folder.with_name(f"claim.{claim['claimName']}") if claim else self._folder / name
                    self._sandbox.link_volume(name, target, mode=0o755 if claim else 0o777)
                    self._volumes[name] = {}
                continue
            try:
                sources = volume["projected"]["sources"] if "projected" in volume else [volume]
                files = {file: content for source in sources for file, content in self._files(source).items()}
            except (KeyError, OSError) as missing:
                (self._folder / "waiting.log").write_text(f"volume {name} waits for {missing}\n")
                return False
            if files != self._volumes.get(name):
                (source,) = (it for field, it in volume.items() if field != "name")
                self._sandbox.write_volume(name, files, mode=source["defaultMode"])
                self._volumes[name] = files
        return True

    def _files(self, source: Object) -> dict[str, bytes]:
        """The content of a volume source. Raises KeyError for what does not exist."""
        match source:
            case {"configMap": named}:
                data = self._kubelet.config_maps[self._namespace, named["name"]]["data"]
                files = {key: text.encode() for key, text in data.items()}
            case {"secret": named}:
                data = self._kubelet.secrets[self._namespace, named.get("name") or named["secretName"]]["data"]
                files = {key: base64.b64decode(text) for key, text in data.items()}
            case {"serviceAccountToken": {"path": file}}:
                path = f"/api/v1/namespaces/{self._namespace}/serviceaccounts/{self._spec['serviceAccountName']}/token"
                self._token = (
                    self._token or self._kubelet.api.call("POST", path, {"spec": {}})["status"]["token"].encode()
                )
                return {file: self._token}
            case {"downwardAPI": {"items": [{"path": file, "fieldRef": {"fieldPath": "metadata.namespace"}}]}}:
                return {file: self._namespace.encode()}
            case _:
                raise NotImplementedError(f"volume {source}")
        return {item["path"]: files[item["key"]] for item in named["items"]} if "items" in named else files


def _now() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
