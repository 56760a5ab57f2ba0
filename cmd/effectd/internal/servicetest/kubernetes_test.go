package servicetest

import (
	"fmt"
	"net"
	"net/http"
	"testing"

	"github.com/effectd/effectd/events/tiertest"
)

const kubeToken = "kubernetes-test-token"

// startKubernetes starts etcd and kube-apiserver, without nodes or controllers.
func startKubernetes(t *testing.T, certificates pki) apiClient {
	dir, etcd, peer, address := t.TempDir(), "http://"+freeAddress(), "http://"+freeAddress(), freeAddress()
	startServer(t, newServerCommand(dir, installedPath(t, "kubernetes/bin/etcd"), "--data-dir", "etcd",
		"--listen-client-urls", etcd, "--advertise-client-urls", etcd, "--listen-peer-urls", peer,
		"--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer), apiClient{base: etcd}.newHealthCheck("/health"))

	certificates.writeServerFiles(t, dir)
	_, port, _ := net.SplitHostPort(address)
	cluster := apiClient{
		base:      "https://" + address,
		client:    &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: certificates.clientConfig()}},
		authorize: func(r *http.Request, _ string) { r.Header.Set("Authorization", "Bearer "+kubeToken) },
	}
	startServer(t, newServerCommand(dir, installedPath(t, "kubernetes/bin/kube-apiserver"), "--etcd-servers", etcd,
		"--bind-address", "127.0.0.1", "--advertise-address", "127.0.0.1", "--secure-port", port, "--endpoint-reconciler-type", "none",
		"--tls-cert-file", "server.pem", "--tls-private-key-file", "server.key", "--client-ca-file", "ca.pem",
		"--token-auth-file", writeFile(t, dir, "tokens.csv", kubeToken+",admin,1,system:masters\n"), "--authorization-mode", "RBAC",
		"--service-account-issuer", cluster.base, "--service-account-key-file", "server.key", "--service-account-signing-key-file", "server.key",
		"--service-cluster-ip-range", "10.0.0.0/24", "--disable-admission-plugins", "ServiceAccount"),
		func() bool {
			return cluster.newHealthCheck("/readyz")() && cluster.newHealthCheck("/api/v1/namespaces/default")()
		})
	return cluster
}

func TestPodDeletionAgainstKubernetes(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	certificates := newPKI(t)
	cluster := startKubernetes(t, certificates)
	relay := newRelay(t, newForwardingHandler(t, cluster.base, certificates.clientConfig()), certificates.serverConfig())
	const server, pods = "https://kubernetes.default.svc", "/api/v1/namespaces/default/pods"
	const header = `headers: {Authorization: "Bearer ${secret.KUBE_TOKEN}"}` + "\n"
	contract := readBundledContract(t, "kubernetes-delete")
	n := startNode(t,
		map[string]string{"KUBE_TOKEN": kubeToken, "KUBE_CA": certificates.ca.certPEM,
			"KUBE_CERT": certificates.client.certPEM, "KUBE_KEY": certificates.client.keyPEM},
		editContract(t, disableAutoReconcile(contract), server, relay.url, "settling_window: 5m", "settling_window: 0s"),
		editContract(t, contract, server, cluster.base, "name: kubernetes-delete", "name: by-certificate", "    "+header, "", "  "+header, "",
			"  tls: {ca: KUBE_CA}", "  tls: {ca: KUBE_CA, cert: KUBE_CERT, key: KUBE_KEY}", "[KUBE_TOKEN,", "[KUBE_CERT, KUBE_KEY,"))

	create := func(name, finalizers string) (uid string) {
		return decode[struct{ Metadata struct{ UID string } }](t, cluster.call(t, 201, "POST", pods, fmt.Sprintf(
			`{"metadata": {"name": %q, "finalizers": [%s]}, "spec": {"containers": [{"name": "app", "image": "app"}]}}`, name, finalizers))).Metadata.UID
	}
	payload := func(name string) string { return fmt.Sprintf(`{"namespace":"default","name":%q}`, name) }
	precondition := func(uid string) string { return fmt.Sprintf(`{"uid":%q}`, uid) }
	remove := func(operation, name, uid string) effect {
		t.Helper()
		return n.submit(operation, payload(name), "--precondition", precondition(uid))
	}

	uid := create("held", `"example.com/hold"`)
	remove("kubernetes-delete", "held", "another-uid").wantSummary("no_effect")
	n.submit("kubernetes-delete", payload("held"), "--precondition", fmt.Sprintf(`{"uid":%q,"resource_version":"1"}`, uid)).wantSummary("no_effect")
	held := n.reconcile(remove("kubernetes-delete", "held", uid).wantSummary("accepted")).wantSummary("accepted")
	cluster.call(t, 200, "PATCH", pods+"/held", `{"metadata": {"finalizers": null}}`, "Content-Type", "application/merge-patch+json")
	n.reconcile(held).wantSummary("accepted, succeeded")

	// For this operation, the ledger automatically polls until the deletion is complete.
	n.awaitSummary(remove("by-certificate", "plain", create("plain", "")), "accepted, succeeded")

	relay.injectFault(loseRequest)
	n.reconcile(remove("kubernetes-delete", "kept", create("kept", "")).wantResponseLost()).wantSummary("no_effect")

	// If a new pod has taken the original pod's name, the query cannot conclude that the deletion
	// had no effect.
	relay.injectFault(loseResponse)
	lost := remove("kubernetes-delete", "replaced", create("replaced", "")).wantResponseLost()
	create("replaced", "")
	n.reconcile(lost).wantSummary("unknown")

	n.wantProbeVerdicts(0, map[string]string{"precondition": "holds"}, "--payload", payload("probed"), "--precondition", precondition(create("probed", "")))
}
