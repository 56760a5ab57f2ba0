//go:build system || soak

package servicetest

import (
	"encoding/base64"
	"encoding/json/v2"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

const (
	kubeToken      = "kubernetes-test-token"
	kubeGuestToken = "kubernetes-guest-token" // has no permissions
)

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
		"--token-auth-file", writeFile(t, dir, "tokens.csv", kubeToken+",admin,1,system:masters\n"+kubeGuestToken+",guest,2\n"), "--authorization-mode", "RBAC",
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
	relay := newRelay(t, testkit.NewForwarder(t, cluster.base, certificates.clientConfig()), certificates.serverConfig())
	const server, pods = "https://kubernetes.default.svc", "/api/v1/namespaces/default/pods"
	const header = `headers: {Authorization: "Bearer ${secret.KUBE_TOKEN}"}` + "\n"
	contract := readSingleAttemptContract(t, "kubernetes-delete")
	n := startNode(t,
		map[string]string{"KUBE_TOKEN": kubeToken, "KUBE_CA": certificates.ca.certPEM,
			"KUBE_CERT": certificates.client.certPEM, "KUBE_KEY": certificates.client.keyPEM},
		editContract(t, disableAutoReconcile(contract), server, relay.url, "settling_window: 5m", "settling_window: 1ms"),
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

// The API server marks a pod, and then checks the preconditions and runs admission a second time. An
// error from the second check does not mean that the pod was left alone.
func TestPodDeletionErrorsAgainstKubernetes(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	certificates := newPKI(t)
	cluster := startKubernetes(t, certificates)
	const pods, admission = "/api/v1/namespaces/default/pods", "/apis/admissionregistration.k8s.io/v1/"
	const rules = `[{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["DELETE"], "resources": ["pods"]}]`
	newPod := func(name, label string) string {
		return fmt.Sprintf(`{"metadata": {"name": %q, "labels": {"case": %q}}, "spec": {"containers": [{"name": "app", "image": "app"}]}}`, name, label)
	}
	type pod struct {
		Metadata struct{ Name, UID, DeletionTimestamp string }
	}
	create := func(name, label string) string {
		return decode[pod](t, cluster.call(t, 201, "POST", pods, newPod(name, label))).Metadata.UID
	}
	get := func(name string) pod { return decode[pod](t, cluster.call(t, 200, "GET", pods+"/"+name, "")) }

	// During the second admission, the webhook does what a controller would do in that time: it removes
	// the marked pod, and creates another with the same name.
	webhook := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var review struct {
			Request struct {
				UID       string
				DryRun    bool
				OldObject pod
			}
		}
		if err := json.UnmarshalRead(r.Body, &review, json.MatchCaseInsensitiveNames(true)); err != nil {
			t.Error(err)
		}
		isBusy := review.Request.OldObject.Metadata.Name == "busy"
		if old := review.Request.OldObject.Metadata; old.DeletionTimestamp != "" && !review.Request.DryRun {
			// Any update removes a pod that is marked and has nothing to wait for.
			cluster.sendRequest("PATCH", pods+"/"+old.Name, `{"metadata": {"labels": {"case": "gone"}}}`, "Content-Type", "application/merge-patch+json")
			cluster.sendRequest("POST", pods, newPod(old.Name, "replacement"))
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": {"uid": %q, "allowed": %t, "status": {"code": 409}}}`,
			review.Request.UID, !review.Request.DryRun && !isBusy)
	}))
	webhook.TLS = certificates.serverConfig()
	webhook.StartTLS()
	t.Cleanup(webhook.Close)
	cluster.call(t, 201, "POST", admission+"validatingwebhookconfigurations", fmt.Sprintf(`{"metadata": {"name": "slow"}, "webhooks": [{
		"name": "slow.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "NoneOnDryRun", "timeoutSeconds": 30, "rules": %s,
		"objectSelector": {"matchLabels": {"case": "recreated"}}, "clientConfig": {"url": %q, "caBundle": %q}}]}`,
		rules, webhook.URL, base64.StdEncoding.EncodeToString([]byte(certificates.ca.certPEM))))
	cluster.call(t, 201, "POST", admission+"validatingadmissionpolicies", `{"metadata": {"name": "keep"}, "spec": {
		"matchConstraints": {"resourceRules": `+rules+`}, "validations": [{"expression": "oldObject.metadata.labels['case'] != 'protected'"},
		{"expression": "oldObject.metadata.labels['case'] != 'terminating' || !has(oldObject.metadata.deletionTimestamp)"}]}}`)
	cluster.call(t, 201, "POST", admission+"validatingadmissionpolicybindings",
		`{"metadata": {"name": "keep"}, "spec": {"policyName": "keep", "validationActions": ["Deny"]}}`)
	uids := map[string]string{}
	for _, name := range []string{"recreated", "terminating", "protected"} {
		uids[name] = create(name, name)
	}
	for _, name := range []string{"recreated", "protected"} {
		eventually(t, "admission to refuse a dry run for "+name, func() bool {
			return strings.Contains(string(must(cluster.sendRequest("DELETE", pods+"/"+name+"?dryRun=All", ""))(t).body), "denied")
		})
	}

	contract := editContract(t, disableAutoReconcile(readSingleAttemptContract(t, "kubernetes-delete")),
		"https://kubernetes.default.svc", cluster.base, "settling_window: 5m", "settling_window: 1ms")
	withToken := func(name, secret string) string {
		return editContract(t, contract, "name: kubernetes-delete", "name: "+name, "KUBE_TOKEN", secret)
	}
	n := startNode(t, map[string]string{"KUBE_TOKEN": kubeToken, "GUEST": kubeGuestToken, "STRANGER": "not-a-valid-token", "KUBE_CA": certificates.ca.certPEM},
		contract, withToken("guest", "GUEST"), withToken("stranger", "STRANGER"))
	remove := func(operation, name string, status int64) effect {
		t.Helper()
		e := n.submit(operation, fmt.Sprintf(`{"namespace":"default","name":%q}`, name), "--precondition", fmt.Sprintf(`{"uid":%q}`, uids[name]))
		if e.Evidence.Status != status {
			t.Fatalf("the server answered %d, want %d: %s", e.Evidence.Status, status, e.text)
		}
		return e
	}

	remove("stranger", "protected", 401).wantSummary("no_effect")
	remove("guest", "protected", 403).wantSummary("no_effect")
	n.reconcile(remove("kubernetes-delete", "protected", 422).wantSummary("unknown")).wantSummary("no_effect")
	if p := get("protected"); p.Metadata.DeletionTimestamp != "" {
		t.Errorf("the protected pod is %+v, want it untouched", p)
	}

	n.reconcile(remove("kubernetes-delete", "recreated", 409).wantSummary("unknown")).wantSummary("completed")
	if p := get("recreated"); p.Metadata.UID == uids["recreated"] {
		t.Errorf("the recreated pod is %+v, want another UID", p)
	}
	remove("kubernetes-delete", "recreated", 409).wantSummary("no_effect")

	// Admission refuses with 409, and another client then deletes the pod.
	uids["busy"] = create("busy", "recreated")
	busy := remove("kubernetes-delete", "busy", 409).wantSummary("unknown")
	cluster.call(t, 200, "PATCH", pods+"/busy", `{"metadata": {"labels": {"case": "idle"}}}`, "Content-Type", "application/merge-patch+json")
	cluster.call(t, 200, "DELETE", pods+"/busy", "")
	n.reconcile(busy).wantSummary("unknown")

	n.reconcile(remove("kubernetes-delete", "terminating", 422).wantSummary("unknown")).wantSummary("accepted")
	if p := get("terminating"); p.Metadata.DeletionTimestamp == "" {
		t.Errorf("the terminating pod is %+v, want a deletionTimestamp", p)
	}
}
