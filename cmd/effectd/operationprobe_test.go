package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/probe"
)

// createContractDir creates a temporary directory that is laid out like a data directory and
// contains one operation file and one secret.
func createContractDir(t *testing.T, text, secret, value string) (dir, file string) {
	t.Helper()
	dir = t.TempDir()
	for _, name := range []string{"operations", "secrets"} {
		if err := os.Mkdir(filepath.Join(dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	writeFileInDir(t, filepath.Join(dir, "secrets"), secret, value)
	return dir, writeFileInDir(t, filepath.Join(dir, "operations"), "operation.yaml", text)
}

func TestOperationRender(t *testing.T) {
	t.Parallel()
	_, file := createContractDir(t, contractText(t, "stripe-refund"), "STRIPE_KEY", "sk_test_real")
	args := []string{"operation", "render", file, "--payload", `{"payment":"01JZ8M6B7C8D9E0F1G2H3J4K5M","amount":5}`}
	r := effectd(t, args...).want(t, 0)
	if !containsInOrder(r.out, "POST https://api.stripe.com/v1/refunds\n", "Bearer [secret STRIPE_KEY]\n", "\n\namount=5&", "payment_intent=PROVIDER_REF") ||
		strings.Contains(r.out, "sk_test_real") {
		t.Error(r.out)
	}
	request := decodeJSON[probe.Request](t, effectd(t, append(args, "--json", "--references", `{"payment":{"provider_ref":"pi_7"}}`)...).want(t, 0))
	if !strings.HasSuffix(request.Body, "payment_intent=pi_7") || request.Headers["Content-Type"] != "application/x-www-form-urlencoded" {
		t.Errorf("%+v", request)
	}
	effectd(t, append(args, "--references", `{"payment":{"provider_ref":"pi_7","cost":{"usd_cents":4}}}`)...).want(t, 1).
		wantStderr(t, "condition_unmet", "A refund cannot be larger than its payment.")
	effectd(t, "operation", "render", file, "--payload", `{"amount":5}`).want(t, 1).wantStderr(t, "--payload", "payment")
	effectd(t, "operation", "render", "contracts/s3-delete.yaml", "--payload", `{"key":"a"}`).want(t, 0).wantStdout(t, "If-Match: PRECONDITION")
	effectd(t, "operation", "render", "contracts/s3-delete.yaml", "--payload", `{"key":"a/../b"}`).want(t, 1)
}

func TestOperationProbe(t *testing.T) {
	t.Parallel()
	var sent atomic.Int32
	ignoresKeys := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, `{"id": "m%d"}`, sent.Add(1)) }))
	defer ignoresKeys.Close()
	keepsKeys := httptest.NewServer(&idempotentService{responses: map[string]storedResponse{}})
	defer keepsKeys.Close()
	probeOf := func(url string, flags ...string) cmdResult {
		_, file := createContractDir(t, strings.ReplaceAll(contractText(t, "email"), "https://mail.example", url), "MAIL_KEY", "secret")
		const payload = `{"to":"erin@example.com","subject":"Hello","text":%q}`
		return effectd(t, append([]string{"operation", "probe", file, "--payload", fmt.Sprintf(payload, "one"), "--other-payload", fmt.Sprintf(payload, "two")}, flags...)...)
	}

	probeOf(ignoresKeys.URL).want(t, 2).wantStderr(t, "--yes", "nothing was sent")
	probeOf(ignoresKeys.URL, "--yes", "--secrets", t.TempDir()).want(t, 1).wantStderr(t, "MAIL_KEY", "nothing was sent")
	if sent.Load() != 0 {
		t.Fatalf("%d requests were sent", sent.Load())
	}
	if r := probeOf(ignoresKeys.URL, "--yes").want(t, 1); strings.Count(r.out, "does not hold") != 3 || strings.Count(r.out, "\n") != 4 {
		t.Error(r.out)
	}
	if r := probeOf(keepsKeys.URL, "--yes").want(t, 0); strings.Count(r.out, " holds ") != 3 || !containsInOrder(r.out, "key_retention", "cannot be told") {
		t.Error(r.out)
	}

	unauthorized := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	defer unauthorized.Close()
	probeOf(unauthorized.URL, "--yes").want(t, 0).wantStderr(t, "no guarantee could be tested")
}

func TestOperationProbeRequiresReferencesFlag(t *testing.T) {
	t.Parallel()
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a request was sent") }))
	defer service.Close()
	_, file := createContractDir(t, strings.ReplaceAll(contractText(t, "stripe-refund"), "https://api.stripe.com", service.URL), "STRIPE_KEY", "sk_test_1")
	args := []string{"operation", "probe", file, "--yes", "--payload", `{"payment":"01JZ8M6B7C8D9E0F1G2H3J4K5M","amount":5}`}
	const remedy = `--references '{"payment": {"provider_ref": "…"}}'`
	effectd(t, args...).want(t, 1).wantStderr(t, "does not have access to a ledger", remedy)
	effectd(t, append(args, "--references", `{"charge":{"provider_ref":"pi_7"}}`)...).want(t, 1).wantStderr(t, remedy)
}

func TestOperationCheckReadsCertificates(t *testing.T) {
	t.Parallel()
	text := contractText(t, "kubernetes-delete")
	dir, file := createContractDir(t, text, "KUBE_CA", "not a certificate")
	line := strings.Count(text[:strings.Index(text, "\n  tls: ")], "\n") + 2
	effectd(t, "operation", "check", file).want(t, 1).wantStdout(t, fmt.Sprintf("%s:%d:", file, line), "adapter.tls.ca", "KUBE_CA")
	effectd(t, "operation", "check", "contracts/kubernetes-delete.yaml", "--data", dir).want(t, 1).wantStdout(t, "adapter.tls.ca")
}
