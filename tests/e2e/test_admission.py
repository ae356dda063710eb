"""The two mechanisms that gate pods: mutating admission policies, and the controller's webhook."""

import pytest
from installation import NAMESPACE
from kube import ApiError, run, wait_for
from workload import container, field_variable, is_gated, script


@pytest.fixture(scope="module", params=["policies", "webhook"])
def mechanism(request, installation):
    if request.param == "policies" and installation.default_mechanism != "policies":
        pytest.skip("mutating admission policies need Kubernetes 1.36")
    installation.ensure(request.param)
    webhooks = run("kubectl get mutatingwebhookconfiguration sluice-gate --ignore-not-found -o yaml").stdout
    assert ("clientConfig" in webhooks) == (request.param == "webhook")
    return request.param


def test_pods_are_gated_and_receive_a_fencing_token(mechanism, namespace):
    namespace.create_limit("one")
    token = field_variable("TOKEN", "metadata.annotations['sluice.dev/tokens']")
    work = container(command=f'echo "$TOKEN" >>/shared/tokens; {script(seconds=2)}', env=[token])
    for name in ["first", "second"]:
        assert is_gated(namespace.create_pod(name, "one", containers=[work]))
        wait_for("the first grant", lambda: namespace.granted_at("first"))
    namespace.assert_handover("first", "second")
    first, second = (int(it.removeprefix("one=")) for it in (namespace.directory / "tokens").read_text().split())
    assert first < second
    with pytest.raises(ApiError, match=r"sluice\.dev/slots"):
        namespace.create_pod("invalid", "one=many")


def test_a_deployment_recovers_from_a_failing_init_container(mechanism, namespace):
    namespace.create_limit("one", policy="Confirmed")

    def deploy(code):
        init = container("init", script(seconds=0, code=code))
        template = {
            "metadata": {"labels": {"app": "shop"}, "annotations": {"sluice.dev/slots": "one"}},
            "spec": namespace.pod_spec(initContainers=[init], restartPolicy="Always"),
        }
        spec = {"strategy": {"type": "Recreate"}, "selector": {"matchLabels": {"app": "shop"}}, "template": template}
        namespace.apply({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "shop"}, "spec": spec})

    deploy(code=1)
    wait_for("the init container to fail", namespace.intervals)
    deploy(code=0)
    namespace.run("kubectl rollout status deployment/shop --timeout=60s")
    wait_for("the broken pod to be removed", lambda: len(namespace.pods()) == 1)


def test_without_a_controller(mechanism, installation, namespace):
    namespace.create_limit("one", policy="Confirmed")
    namespace.create_pod(
        "holder", "one", initContainers=[container("init", script(shutdown=2))], restartPolicy="Always"
    )
    namespace.wait_for_start("holder")
    namespace.create_successor("next", "one")
    installation.scale(0)
    try:
        namespace.create_pod("plain", None)
        namespace.wait_for_start("plain")
        namespace.delete_pod("holder")
        if mechanism == "policies":
            assert is_gated(namespace.create_successor("late", "one"))
            namespace.wait_for_removal("holder")
        else:
            with pytest.raises(ApiError, match="failed calling webhook"):
                namespace.create_successor("late", "one")
        assert namespace.granted_at("next") is None
    finally:
        installation.scale(2)
    namespace.assert_handover("holder", "next")
    namespace.wait_for_removal("holder")


def test_switch_off_starts_pods_without_a_controller(mechanism, installation, namespace):
    namespace.create_limit("one")
    namespace.create_pod("holder", "one")
    namespace.wait_for_start("holder")
    namespace.create_successor("waiting", "one")
    pod = {"metadata": {"name": "probe", "annotations": {"sluice.dev/slots": "one"}}, "spec": namespace.pod_spec()}

    def admission():
        try:
            return "gated" if is_gated(namespace.request("POST", "?dryRun=All", pod)) else "not gated"
        except ApiError:
            return "denied"

    installation.scale(0)
    try:
        printed = run("sluice switch-off").stdout
        assert f"helm upgrade sluice CHART -n {NAMESPACE}" in printed
        namespace.wait_for_start("waiting")
        assert admission() == "not gated"
        # The controllers must be able to start while the gating objects are missing.
        installation.scale(2)
    finally:
        installation.upgrade()
    wait_for("gating to resume", lambda: admission() == "gated", 30)
